// @module-tag slow
// Small commands with large results: no entry holds more than a few replies of them, and every caller still gets its
// own.
import { expect, test } from "vitest";

import { makeRaft } from "../../raft/index.js";
import { Client, startService, type ReplicatedService } from "../../service/internal.js";
import { simulate } from "../../sim/index.js";
import { ServiceCluster } from "../../tools/labs/clusters/service-cluster.js";
import { SEED } from "../harness/runner/depth.js";

const RESULT_BYTES = 1 << 20;

test.each([
  ["one request", 1, 12, 4],
  ["a bundle of requests", 24, 1, 16],
])("the results of %s are bounded", (_, clients, commands, maxPerEntry) =>
  simulate({ seed: SEED }, async (runtime) => {
    const indexes: number[] = [];
    const stateMachine = {
      apply: (id: number, { index }: { index: number }) => {
        if (id < 0) return null;
        indexes.push(index);
        return [id, new Uint8Array(RESULT_BYTES)];
      },
      query: () => null,
      snapshot: () => [],
      restore: () => {},
    };
    const { clock, random } = runtime;
    const batching = { clock, random, atTickEnd: (run: () => void) => void clock.setTimeout(run, 20) };
    const cluster = new ServiceCluster<ReplicatedService<number, unknown, unknown, null>>(runtime, 1, (context) =>
      startService({ ...context, name: "Large", stateMachine, maxRaftState: -1, runtime: batching, engine: makeRaft }),
    );
    const all = Array.from(
      { length: clients },
      () => new Client<number, [number]>({ name: "Large", servers: cluster.clientEnds(), runtime }),
    );
    await Promise.all(all.map((client) => client.submit(-1)));
    const ids = Array.from({ length: clients * commands }, (_, id) => id);
    const results = await Promise.all(ids.map((id) => all[id % clients]!.submit(id)));
    expect([results.map(([id]) => id), indexes.length]).toEqual([ids, ids.length]);
    expect(Math.max(...indexes.map((index) => indexes.filter((other) => other === index).length))).toBe(maxPerEntry);
  }),
);
