import { expect, test } from "vitest";

import { KV_SERVICE } from "../../../kvraft/internal.js";
import type { Handler } from "../../../labrpc/internal.js";
import { ENGINE_NAMES } from "../../../server/config/settings.js";
import { LocalReads } from "../../../server/embedded/local-reads.js";
import { withDirectReads } from "../../../server/embedded/shared/direct-reads.js";
import { withExitWindows } from "../../../server/embedded/shared/exit-window.js";
import { hasAppliedAll } from "../../../server/embedded/shared/owner.js";
import { Status } from "../../../service/internal.js";
import { simulate } from "../../../sim/internal.js";
import { SEED } from "../../harness/runner/depth.js";
import { withNodes } from "../../harness/sim/node-story.js";

const usual = { accept: () => () => "the usual way" };

test("an exit window holds back steady requests, but none that follows a pause", () =>
  simulate({ seed: SEED }, async ({ clock }) => {
    const services = withExitWindows(usual, { clock, isBusy: () => false, isDiskIdle: () => true });
    const isHeldAfter = async (ms: number) => {
      await clock.sleep(ms);
      return (services.accept("any") as Handler)([]) instanceof Promise;
    };
    expect([await isHeldAfter(600), await isHeldAfter(600)]).toEqual([false, false]);
    let held = 0;
    for (let i = 0; i < 60; i++) if (await isHeldAfter(10)) held++;
    expect(held).toBe(1);
  }));

test.each(ENGINE_NAMES)("the disk of a new owner counts as idle before its first write (%s)", (engine) =>
  withNodes(
    async (cluster) => {
      await (await cluster.start(1)).clerk.put("k", "v");
      cluster.crash(1);
      const node = await cluster.start(1);
      await node.clerk.get("k");
      await cluster.runtime.clock.sleep(100);
      expect(hasAppliedAll(node.groupOf("kv"))).toBe(true);
    },
    { nodes: 1, settings: { engine } },
  ),
);

test.each(ENGINE_NAMES)(
  "a guest's read of an overdue key waits alone, and misses a put behind the expiry (%s)",
  (engine) =>
    withNodes(
      async (cluster) => {
        const { clock } = cluster.runtime;
        const node = await cluster.start(1);
        await node.clerk.put("k", "v");
        await node.clerk.put("brief", "v", { ttlMs: 1000 });
        const group = node.groupOf("kv");
        const runtime = { ...cluster.runtime, atTickEnd: (run) => void clock.setTimeout(run, 0) };
        const services = withDirectReads(usual, new LocalReads(group, runtime, () => true), 1);
        const ask = services.accept(`kv/${KV_SERVICE}.Ask`) as Handler;
        void ask([["k"], false]);
        cluster.machine(1).timing.hungUntil = clock.now() + 5000;
        await clock.sleep(4000);
        expect(ask([["k", "brief"], false])).toEqual([Status.ok, 1, [["v", 1]]]);
        expect(ask([["brief"], true])).toBe("the usual way");
        // A write arrives while the read waits.
        const held = group.kv.handlers.host.answer("brief");
        await node.clerk.put("brief", "later");
        expect(await held).toBeNull();
      },
      { nodes: 1, settings: { engine } },
    ),
);

test("a guest's read is answered at once, if it is well-formed and the owner may read directly", () =>
  withNodes(
    async (cluster) => {
      const { clock } = cluster.runtime;
      const node = await cluster.start(1);
      await node.clerk.put("k", "v");
      const group = node.groupOf("kv");
      const runtime = { ...cluster.runtime, atTickEnd: (run) => void clock.setTimeout(run, 0) };
      const services = withDirectReads(usual, new LocalReads(group, runtime, () => true), 1);
      const ask = services.accept(`kv/${KV_SERVICE}.Ask`) as Handler;
      expect(ask([["k"], false]), "before a read barrier").toBe("the usual way");
      await clock.sleep(100);
      expect(ask([["k"], false])).toEqual([Status.ok, 1, [["v", expect.any(Number)]]]);
      for (const args of [null, [], ["k"], [[null]], [["k", 7], false]]) expect(ask(args)).toBe("the usual way");
      // A time slice has 1,025 reads, so the last of these replies is cut short.
      const hundred = [Array(100).fill("absent"), false];
      for (const count of [...Array(10).fill(100), 24]) {
        expect(ask(hundred)).toEqual([Status.ok, 1, Array(count).fill(null)]);
      }
      expect(ask(hundred)).toBe("the usual way");
      group.suspension.set(new Error("the files are gone"));
      await clock.sleep(1);
      expect(ask([["k"], false])).toBe("the usual way");
    },
    { nodes: 1 },
  ));
