// @module-tag slow

// Files that are damaged while their node is stopped.

import { expect, test, vi } from "vitest";

import { ENGINE_NAMES, VERIFY_INTERVAL_MS } from "../../../../../server/config/settings.js";
import { decode, encode } from "../../../../../server/node/identity/identity-file.js";
import { describeVariants } from "../../../../harness/runner/variants.js";
import { listener, withNodes } from "../../../../harness/sim/node-story.js";
import { folderAt, shardedStory } from "../../../../harness/sim/sharded-nodes.js";
import { expectRepaired, filesOf, fill, HARMS, keptOf, REPAIR } from "../../repairs.js";

test.each(["a record", "a digit of node.json"] as const)("%s: the node gets a fresh copy, and keeps the old", (harm) =>
  withNodes(
    async (net) => {
      await fill(net);
      net.crash(2);
      await HARMS[harm](net, 2);
      const before = await filesOf(net, 2);
      const { errors, logger } = listener();
      const node = await net.start(2, { logger });
      expect(errors).toEqual([expect.stringMatching(/is damaged.*asks its cluster for a fresh copy/)]);
      expect(node.status()).toMatchObject({ isDamaged: true, damageFound: 1, isAdmitted: false });
      await expectRepaired(net, 2);
      expect(node.status()).toMatchObject({ isDamaged: false, damageFound: 1 });
      const lost = Object.keys(before).filter((path) => harm !== "a record" || path.includes("/kv/"));
      expect((await keptOf(net, 2)).toSorted()).toEqual(lost.map((path) => before[path]).toSorted());
    },
    { settings: REPAIR },
  ),
);

test("two damaged nodes of three wait and change nothing, and return once their files are readable", () =>
  withNodes(
    async (net) => {
      await fill(net);
      for (const id of net.ids) net.crash(id);
      const before = [await filesOf(net, 1), await filesOf(net, 2)];
      for (const [id, unreadable] of [
        [1, /kv\/wal/],
        [2, /node\.json/],
      ] as const) {
        const disk = net.machine(id).disk.mount();
        const read = (path: string) =>
          unreadable.test(path) ? Promise.reject(Object.assign(new Error("EIO"), { code: "EIO" })) : disk.read(path);
        vi.spyOn(net.machine(id).disk, "mount").mockReturnValueOnce({ ...disk, read });
        await net.start(id);
      }
      await net.start(3);
      const { clerk } = net.connect();
      await expect(clerk.get("k", { timeoutMs: 4000 })).rejects.toMatchObject({ code: "TIMEOUT" });
      expect(net.running.map((node) => node.status().isDamaged)).toEqual([true, true, false]);
      expect([await filesOf(net, 1), await filesOf(net, 2)]).toEqual(before);
      for (const id of [1, 2]) net.crash(id);
      for (const id of [1, 2]) await net.start(id);
      expect(await clerk.get("k")).toBe("ab");
    },
    { settings: REPAIR },
  ));

test("a running node replaces a damaged node.json", () =>
  withNodes(
    async (net) => {
      await fill(net);
      await HARMS["a digit of node.json"](net, 1);
      const damaged = (await filesOf(net, 1))["/data/node-1/node.json"];
      net.machine(1).clock.change(1, VERIFY_INTERVAL_MS);
      await net.runtime.clock.sleep(1000);
      expect(net.node(1).status().damageFound).toBe(1);
      expect(await keptOf(net, 1)).toEqual([damaged]);
      net.crash(1, true);
      await net.start(1);
      net.crash(1);
      await HARMS["a digit of node.json"](net, 1);
      await expect(net.start(1)).rejects.toThrow(/node\.json is damaged.*--from-dir \/data\/node-1 --salvage/);
    },
    { nodes: 1 },
  ));

test("every flipped bit in node.json is found, and release 0.2.0 may rewrite the file", () => {
  const content = { format: 1, clusterId: "é", myid: 1, nodes: [1, 2], groups: { kv: 7 } } as const;
  const bytes = Buffer.from(encode(content));
  for (let bit = 0; bit < 8 * bytes.length; bit++) {
    const flipped = Buffer.from(bytes);
    flipped[bit >> 3]! ^= 1 << (bit & 7);
    expect(decode(flipped.toString())).toBeNull();
  }
  const rewritten = JSON.stringify({ ...JSON.parse(bytes.toString()), groups: { kv: 8 } }, null, 2);
  expect(decode(rewritten)).toEqual({ ...content, groups: { kv: 8 } });
});

describeVariants(ENGINE_NAMES)("%s", (engine) => {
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
            net.machine(2).disk.haltAfter(operations, "losePower", () => (isDead = true));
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
