import { describe, expect, test } from "vitest";

import { ENGINE_NAMES } from "../../../server/config/settings.js";
import { withNodes } from "../../harness/sim/node-story.js";
import { folderAt, shardedStory } from "../../harness/sim/sharded-nodes.js";
import { expectRepaired, filesOf, fill, HARMS, keptOf, REPAIR } from "./startup-repair.shared.js";

describe.each(ENGINE_NAMES)("%s", (engine) => {
  test("a node repairs each kind of damage in turn, and overwrites no file of an earlier repair", () =>
    withNodes(
      async (net) => {
        await fill(net);
        // After a restart these nodes have no entries from before their snapshots, so each copy begins with a snapshot.
        for (const id of [1, 3]) net.crash(id);
        for (const id of [1, 3]) await net.start(id);
        let kept: string[] = [];
        for (const [name, harm] of Object.entries(HARMS)) {
          await net.runtime.clock.sleep(1000);
          net.crash(2, true);
          await harm(net, 2);
          const node = await net.start(2);
          expect(node.status().isDamaged, name).toBe(true);
          await net.until(() => node.status().isAdmitted);
          const now = await keptOf(net, 2);
          expect(now.length, name).toBeGreaterThan(kept.length);
          expect(now, name).toEqual(expect.arrayContaining(kept));
          kept = now;
        }
        await expectRepaired(net, 2);
      },
      { settings: { ...REPAIR, engine } },
    ));

  test.each(["a snapshot", "a digit of node.json"] as const)(
    "%s: the repair survives power losses at any point",
    (harm) =>
      withNodes(
        async (net) => {
          await fill(net);
          net.crash(2);
          await HARMS[harm](net, 2);
          const before = Object.entries(await filesOf(net, 2));
          // Each life lasts one disk operation longer than the one before.
          for (let operations = 1; ; operations++) {
            let isDead = false;
            net.machine(2).disk.endLifeAfter(operations, "losePower", () => (isDead = true));
            void net.start(2);
            await net.until(() => isDead || net.machine(2).node?.status().isAdmitted === true);
            net.crash(2, true);
            if (!isDead) break;
          }
          await net.start(2);
          await expectRepaired(net, 2);
          const lost = before.filter(([path]) => harm !== "a snapshot" || path.includes("/kv/"));
          expect(await keptOf(net, 2)).toEqual(expect.arrayContaining(lost.map(([, bytes]) => bytes)));
        },
        { settings: { ...REPAIR, engine } },
      ),
  );
});

test.each(["a record", "a missing node.json"] as const)("%s is repaired at cluster version 1", (harm) =>
  withNodes(
    async (net) => {
      await fill(net);
      net.crash(2);
      await HARMS[harm](net, 2);
      await net.start(2, REPAIR);
      await expectRepaired(net, 2);
    },
    { settings: { maxClusterVersion: 1 } },
  ),
);

test.each([
  [[1, 2, 3], []],
  [[1, 2], []],
  [[1], [2, 3]],
])("nodes %j without node.json found no cluster, not even with the empty nodes %j", (damaged, empty) =>
  withNodes(
    async (net) => {
      await fill(net);
      for (const id of net.ids) net.crash(id);
      for (const id of damaged) HARMS["a missing node.json"](net, id);
      for (const id of empty) net.machine(id).disk.lose(`/data/node-${id}`);
      const before = await filesOf(net, 1);
      await net.startAll();
      await expect(net.connect().clerk.get("k", { timeoutMs: 15_000 })).rejects.toMatchObject({ code: "TIMEOUT" });
      expect(await filesOf(net, 1)).toEqual(before);
    },
    { settings: REPAIR },
  ),
);

test(
  "a node of a shard map and one of a shard group are repaired",
  shardedStory(async (nodes) => {
    const net = nodes.machines;
    const clusters = [
      [1, 2, 3],
      [4, 5, 6],
    ];
    const [, east] = await Promise.all(clusters.map((ids) => nodes.start(ids)));
    const client = nodes.connect([1, 2, 3]);
    await client.shards.init({ count: 2 });
    await client.shards.join("east", east!);
    const key = `${await folderAt(client, "east")}/k`;
    await client.clerk.put(key, "a");
    await nodes.sleep(1000);
    for (const [i, ids] of clusters.entries()) {
      const [id, other] = ids as [number, number];
      net.crash(id);
      await HARMS[i === 0 ? "a record" : "a missing node.json"](net, id);
      const node = await net.start(id, { nodes: ids.map((each) => net.addressOf(each)) });
      await net.until(() => node.status().isAdmitted);
      expect(node.status().damageFound).toBe(1);
      net.crash(other);
    }
    await nodes.connect([1]).clerk.append(key, "b");
    expect(await client.clerk.get(key)).toBe("ab");
    expect(net.failures).toEqual([]);
  }, REPAIR),
);
