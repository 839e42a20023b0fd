// @module-tag slow

// What leaves a replica that has diverged: watches, paged reads and shards.

import { describe, expect, test } from "vitest";

import { ENGINE_NAMES } from "../../../../../server/config/settings.js";
import { isShardCommand, RepairKind, ShardKind } from "../../../../../shards/protocol.js";
import { resumingScan } from "../../../../../kvraft/client/ranges/resuming-scan.js";
import type { NodeCluster } from "../../../../../tools/sweep/nodes/index.js";
import { corruptItem } from "../../../../harness/corrupt-item.js";
import { describeVariants } from "../../../../harness/runner/variants.js";
import { kvOf, withNodes } from "../../../../harness/sim/node-story.js";

const KEY = "bank/account";
const WEST = [1, 2, 3];
const EAST = 4;

const groupOn = (net: NodeCluster, id: number) => net.node(id).groupOf("kv").kv!.group;
const slotOn = (net: NodeCluster, id: number) => groupOn(net, id).slots.get(0);
const rebuilds = (net: NodeCluster) => WEST.map((id) => kvOf(net, id).rebuilds);

function corrupt(net: NodeCluster, id: number, value = "9000"): void {
  corruptItem(slotOn(net, id)?.store ?? groupOn(net, id), KEY, { value });
}

/** Reads in the background, and keeps the last item and the code of the error. */
function consume<T>(items: AsyncIterable<T>) {
  const state: { last?: T; code?: string } = {};
  const read = async () => {
    for await (const item of items) state.last = item;
  };
  read().catch(({ code }) => (state.code = code));
  return state;
}

/** Node 1 leads the group west, which has the key. In a sharded store, the group east has the map and no shard. */
async function begin(net: NodeCluster, isSharded: boolean) {
  const at = (id: number) => `${net.addressOf(id).host}:${net.addressOf(id).port}`;
  const sleep = (ms: number) => net.runtime.clock.sleep(ms);
  await Promise.all(WEST.map((id) => net.start(id, { nodes: WEST.map((each) => net.addressOf(each)) })));
  const west = net.connect({ nodes: WEST.map(at) });
  const client = isSharded ? net.connect({ nodes: [at(EAST)] }) : west;
  if (isSharded) {
    await net.start(EAST, { nodes: [net.addressOf(EAST)] });
    await client.shards.init({ count: 1 });
    await client.shards.join("west", WEST.map(at));
    await client.shards.join("east", [at(EAST)]);
  }
  const { clerk } = client;
  await clerk.put(KEY, "1000");
  await west.transferLeadership(1);
  await sleep(2000);
  return {
    net,
    west,
    clerk,
    sleep,
    repair: () => west.verify().then(() => sleep(4000)),
    move: (timeoutMs = 20_000) => client.shards.move(0, "east", { timeoutMs }),
    fill: async (prefix: string) => {
      for (let i = 0; i < 12; i++) await clerk.put(prefix + i, new Uint8Array(200_000));
    },
  };
}

const story =
  (isSharded: boolean, tell: (cast: Awaited<ReturnType<typeof begin>>) => Promise<void>, settings = {}) =>
  () =>
    withNodes(async (net) => tell(await begin(net, isSharded)), { nodes: 0, spares: 4, settings });

describe.each([false, true])("a recall (sharded: %s)", (isSharded) => {
  for (const hasResigned of [false, true]) {
    test(
      `ends the watches of a ${hasResigned ? "former" : "present"} leader, and keeps lock waiters`,
      story(isSharded, async ({ net, west, clerk, sleep, repair }) => {
        const lock = await clerk.lock("door");
        const waiter = clerk.lock("door");
        corrupt(net, 1);
        const watch = consume(clerk.watch("bank/"));
        const follows = [clerk, net.node(isSharded ? EAST : 1).clerk].map((each) => consume(each.follow("bank/")));
        const followed = () => follows.map(({ last }) => last?.values.get(KEY));
        const slow = clerk.follow("bank/")[Symbol.asyncIterator]();
        await sleep(500);
        await slow.next();
        await sleep(100);
        expect(followed()).toEqual(["9000", "9000"]);
        if (hasResigned) await west.transferLeadership(2);
        await repair();
        expect([watch.code, ...followed()]).toEqual(["COMPACTED", "1000", "1000"]);
        expect((await slow.next()).value.values.get(KEY)).toBe("1000");
        await lock.release();
        expect((await waiter).token).toBeGreaterThan(lock.token);
      }),
    );
  }

  test(
    "ends the reads of a leader whose revision has run ahead",
    story(isSharded, async ({ net, clerk, fill, repair, sleep }) => {
      await fill("bank/z");
      corruptItem(slotOn(net, 1)?.store ?? groupOn(net, 1), KEY, { version: 77 });
      // The condition holds on the leader alone.
      expect((await clerk.putIf(KEY, "9000", 77)).ok).toBe(true);
      const follow = consume(clerk.follow("bank/"));
      const scan = resumingScan(clerk, "", {});
      await scan.next();
      await sleep(1000);
      await repair();
      await clerk.put("bank/other", "1");
      const rest = consume(scan);
      await sleep(1000);
      expect([follow.last?.values.get(KEY), rest.code]).toEqual(["1000", "COMPACTED"]);
    }),
  );

  test(
    "spares the later watches of an idle store when the leader changes, until the next recall",
    story(isSharded, async ({ net, west, clerk, repair, sleep }) => {
      corrupt(net, 1);
      await repair();
      const watch = consume(clerk.watch("bank/"));
      await sleep(500);
      for (const id of WEST) await west.transferLeadership(id).then(() => sleep(1000));
      expect(watch.code).toBeUndefined();
      corrupt(net, 3);
      await repair();
      expect(watch.code).toBe("COMPACTED");
    }),
  );

  test(
    "ends the watches that a leader holds, however long its rebuild takes",
    story(isSharded, async ({ net, west, clerk, sleep }) => {
      const lock = await clerk.lock("door");
      const waiter = clerk.lock("door");
      corrupt(net, 1);
      const watch = consume(clerk.watch("bank/"));
      const follow = consume(clerk.follow("bank/"));
      await sleep(500);
      void net
        .node(1)
        .groupOf("kv")
        .kv!.replica.rsm.rebuild.start(() => new Promise(() => {}));
      await west.transferLeadership(2);
      await sleep(4000);
      expect([watch.code, follow.last?.values.get(KEY)]).toEqual(["COMPACTED", "1000"]);
      await lock.release();
      expect((await waiter).token).toBeGreaterThan(lock.token);
    }),
  );

  test(
    "ends an export, and the next read is right",
    story(isSharded, async ({ net, clerk, fill, repair, sleep }) => {
      await fill("bank/z");
      corrupt(net, 1);
      const scan = resumingScan(clerk, "", {});
      expect((await scan.next()).value.value).toBe("9000");
      await repair();
      const rest = consume(scan);
      await sleep(1000);
      expect(rest.code).toBe("COMPACTED");
      expect((await clerk.list("bank/")).entries[0].value).toBe("1000");
    }),
  );
});

test("no client can send a repair command", () => {
  const commands = [
    [RepairKind.digest, 0, 1, "token"],
    [RepairKind.recall, 1, []],
  ];
  const routed = commands.map((command) => [ShardKind.routed, 0, 1, command]);
  expect([...commands, ...routed].filter(isShardCommand)).toEqual([]);
});

describe("a move", () => {
  describeVariants(ENGINE_NAMES)("%s", (engine) => {
    for (const wrong of [1, 2]) {
      test(
        `waits for the repair of node ${wrong}`,
        story(
          true,
          async ({ net, clerk, move }) => {
            corrupt(net, wrong);
            await move();
            expect(await clerk.get(KEY)).toBe("1000");
            expect(rebuilds(net)).toEqual(WEST.map((id) => Number(id === wrong)));
          },
          { engine },
        ),
      );
    }
  });

  test(
    "confirms the bytes that were sent, if a value goes bad during the copy",
    story(true, async ({ net, clerk, fill, move, sleep }) => {
      await fill("bank/0");
      const moved = move();
      while (slotOn(net, EAST)?.state !== "arriving") await sleep(1);
      corrupt(net, 1);
      await moved;
      expect([await clerk.get(KEY), ...rebuilds(net)]).toEqual(["1000", 1, 0, 0]);
    }),
  );

  test(
    "is called off while a conflict lasts, says why, and backs off",
    story(true, async ({ net, clerk, move }) => {
      net.crash(3);
      corrupt(net, 2);
      await expect(move(20_000)).rejects.toThrow("the replicas of group west differ");
      // Each cancellation adds two epochs.
      expect(slotOn(net, 1)!.epoch).toBeLessThan(14);
      await clerk.put("bank/other", "served");
      await net.start(3, { nodes: WEST.map((id) => net.addressOf(id)) });
      await move(100_000);
      expect(await clerk.get(KEY)).toBe("1000");
    }),
  );

  test(
    "pauses only briefly under writes with a node down",
    story(true, async ({ net, clerk, fill, move, sleep }) => {
      await fill("bank/z");
      net.crash(3);
      const moved = move();
      const writes: Promise<unknown>[] = [];
      while (slotOn(net, 1)!.state === "serving") {
        writes.push(
          clerk.put(`bank/${writes.length}`, "x", { ttlMs: 60_000 }),
          clerk.delete(`bank/${writes.length - 2}`),
        );
        await sleep(3);
      }
      const frozenAtMs = net.runtime.clock.now();
      while (slotOn(net, EAST)?.state !== "serving") await sleep(1);
      expect(net.runtime.clock.now() - frozenAtMs).toBeLessThan(100);
      await Promise.all([moved, ...writes]);
      expect(slotOn(net, EAST)!.epoch).toBe(2);
    }),
  );
});
