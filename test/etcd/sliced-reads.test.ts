// @module-tag slow

import { expect, test } from "vitest";

import { SlicedReads } from "../../etcd/sliced-reads.js";
import { KvStore, OpKind, StepKind, type NodeKVServer, type RangeStep } from "../../kvraft/internal.js";
import { NO_LIMITS } from "../../service/internal.js";
import { forSeeds } from "../harness/sim/seeds.js";

const all: RangeStep = [StepKind.range, "\0", "\0", 0, 0, 0, 0, 0, 0, 0, 0, 0];

test("a read that was deferred to a later turn does not start while the store is unreadable", () =>
  forSeeds(1, async (runtime) => {
    const store = new KvStore();
    const apply = (keys: string[]) =>
      store.apply([OpKind.etcdTxn, [], keys.map((key) => [StepKind.put, key, "v", 0, 0] as const), []], {
        rules: 2,
        limits: NO_LIMITS,
      });
    apply(Array.from({ length: 100 }, (_, i) => `k${i}`));
    const server = { access: { isReadable: true } };
    const whenReadable = <T>(read: () => T | Promise<T>): T | Promise<T> =>
      server.access.isReadable ? read() : runtime.clock.sleep(10).then(() => whenReadable(read));
    const reads = new SlicedReads({ server: server as NodeKVServer, store, runtime, whenReadable });

    const results = Array.from({ length: 500 }, () => reads.run([[], [all], []], undefined, false));
    server.access.isReadable = false;
    await runtime.clock.sleep(100);
    apply(["later"]);
    server.access.isReadable = true;

    const revisions = (await Promise.all(results)).map(([revision]) => revision);
    expect([revisions[0], revisions.at(-1)]).toEqual([store.revision - 1, store.revision]);
  }));
