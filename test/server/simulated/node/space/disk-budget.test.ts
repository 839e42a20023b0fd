// @module-tag slow

// Kept files and arriving shards on disks that have no room to spare.

import { expect, test, vi } from "vitest";

import type { Clerk } from "../../../../../kvraft/index.js";
import { findingsOf } from "../../../../../server/health/findings.js";
import { healthOf } from "../../../../../server/health/health.js";
import { GroupSpace } from "../../../../../server/node/space/group-space.js";
import { CLUSTER_VERSION } from "../../../../../service/versions.js";
import { describeStep, ShardKind } from "../../../../../shards/internal.js";
import type { NodeCluster } from "../../../../../tools/sweep/nodes/index.js";
import { corruptItem } from "../../../../harness/corrupt-item.js";
import { beginWithout, kvOf, withNodes } from "../../../../harness/sim/node-story.js";
import { fillUp, limit, putUntilRefused, untilAll, VALUE } from "../../filling.js";

const DIRECTORY = "/data/node-1/kv";
/** The state takes a third of a disk. */
const VALUES = 20;
const LIMIT = { timeoutMs: 10_000 };

const namesOn = (net: NodeCluster, start: string) =>
  net
    .machine(1)
    .disk.names(DIRECTORY)
    .filter((name) => name.startsWith(start));
const sleep = (net: NodeCluster, ms: number) => net.runtime.clock.sleep(ms);
const damageSnapshot = (net: NodeCluster) =>
  net.machine(1).disk.flipBit(`${DIRECTORY}/${namesOn(net, "snapshot")[0]}`, 5000, 1);

async function putAll(clerk: Clerk, folder = "key/", count = VALUES): Promise<void> {
  for (let i = 0; i < count; i++) await clerk.put(folder + i, VALUE, LIMIT);
}

async function begin(net: NodeCluster) {
  await net.startAll();
  const client = net.connect();
  await putAll(client.clerk);
  await net.until(() => net.running.every((node) => node.status().clusterVersion === CLUSTER_VERSION));
  await net.node(1).snapshot("kv");
  await sleep(net, 2000);
  return client;
}

/** Returns the files of node 1's store, as its keeper sees them. */
async function spaceOf(net: NodeCluster): Promise<GroupSpace> {
  const asked = vi.spyOn(GroupSpace.prototype, "neededBytes", "get");
  await sleep(net, 1000);
  const space = asked.mock.contexts.find(({ group }) => group === net.node(1).groupOf("kv"));
  asked.mockRestore();
  return space;
}

function diverge(net: NodeCluster): void {
  corruptItem(net.node(1).groupOf("kv").kv!.store, "key/0", { value: "wrong" });
}

async function restart(net: NodeCluster): Promise<void> {
  net.crash(1, true);
  await net.start(1);
}

test("a scrub's file stays while there is room, and after a restart goes before a write is refused", () =>
  withNodes(
    async (net) => {
      limit(net, [1], 5e6);
      const client = await begin(net);
      damageSnapshot(net);
      await client.verify();
      await sleep(net, 5000);
      await restart(net);
      expect(namesOn(net, "damaged-scrub-")).toHaveLength(1);
      await putAll(client.clerk, "more/");
      expect(namesOn(net, "damaged-")).toEqual([]);
    },
    { nodes: 1 },
  ));

test("a kept file stays while its replacement is damaged too", () =>
  withNodes(
    async (net) => {
      const client = await begin(net);
      damageSnapshot(net);
      await client.verify();
      await sleep(net, 5000);
      damageSnapshot(net);
      limit(net, [1], 0);
      await sleep(net, 20_000);
      expect(kvOf(net, 1).disk).toMatchObject({ damagedFiles: 1 });
      expect(namesOn(net, "damaged-scrub-snapshot")).toHaveLength(1);
    },
    { nodes: 1 },
  ));

test("a rebuild's files stay until the replica is confirmed, also after a restart", () =>
  withNodes(async (net) => {
    const client = await begin(net);
    const { integrity } = net.node(1).groupOf("kv");
    const isConfirmed = vi.spyOn(Object.getPrototypeOf(integrity), "isConfirmed", "get").mockReturnValue(false);
    try {
      diverge(net);
      await client.verify();
      await sleep(net, 5000);
      const kept = namesOn(net, "damaged-rebuild-");
      expect(kept).not.toEqual([]);
      await restart(net);
      limit(net, [1], 1e9);
      await fillUp(net, 1);
      await net.until(() => net.node(1).status().diskSpace === "full");
      expect(namesOn(net, "damaged-")).toEqual(kept);
    } finally {
      isConfirmed.mockRestore();
    }
    await untilAll(net, "ok");
    expect(namesOn(net, "damaged-")).toEqual([]);
  }));

test("a rebuild that a restart repeats gets the space of the files that the first one has kept", () =>
  withNodes(async (net) => {
    limit(net);
    const client = await begin(net);
    diverge(net);
    client.verify().catch(() => {});
    while (namesOn(net, "damaged-rebuild-").length === 0) await sleep(net, 0.1);
    net.crash(1);
    await net.start(1);
    await sleep(net, 20_000);
    expect(kvOf(net, 1)).toMatchObject({ rebuilds: 1, disk: { damagedFiles: 0 } });
    expect(net.node(1).status().diskSpace).toBe("ok");
  }));

test("no write is refused while all nodes repair their snapshots", () =>
  withNodes(
    async (net) => {
      limit(net);
      const client = await begin(net);
      for (const node of net.running) await node.snapshot("kv");
      await sleep(net, 1500);
      for (const id of net.ids) {
        const { disk } = net.machine(id);
        const directory = `/data/node-${id}/kv`;
        disk.flipBit(`${directory}/${disk.names(directory).find((name) => name.startsWith("snapshot"))}`, 5000, 1);
      }
      await Promise.all([client.verify(), putAll(client.clerk)]);
      await putAll(client.clerk);
      for (const id of net.ids) expect(kvOf(net, id).disk).toMatchObject({ damagedFiles: 0, damagedFilesFound: 1 });
    },
    { settings: { engine: "paxos" } },
  ));

test("repeated rebuilds through a temporary file fit on a disk of three times the state", () =>
  withNodes(
    async (net) => {
      limit(net);
      const client = await begin(net);
      for (const rebuilds of [1, 2, 3]) {
        await putAll(client.clerk, "key/", 5);
        await sleep(net, 1000);
        diverge(net);
        await client.verify();
        await sleep(net, 15_000);
        expect(kvOf(net, 1)).toMatchObject({ rebuilds, isRebuilding: false, disk: { damagedFiles: 0 } });
        expect(net.node(1).status().diskSpace).toBe("ok");
      }
    },
    { settings: { logMemoryBytes: 10_000 } },
  ));

test("a lack of inodes does not hide the advice for a lack of space", () =>
  withNodes(
    async (net) => {
      const [sample] = await (await begin(net)).status();
      const status = { ...sample.status!, diskSpace: "freeing", isOutOfInodes: true } as const;
      expect(findingsOf(healthOf([{ ...sample, status }])).map(({ text }) => text)).toEqual(
        expect.arrayContaining([expect.stringContaining("no free inodes"), expect.stringContaining("short of disk")]),
      );
    },
    { nodes: 1 },
  ));

test("a file that may be the last copy outlasts a full disk, and the status names it", () =>
  withNodes(
    async (net) => {
      limit(net);
      const client = await begin(net);
      const path = `${DIRECTORY}/damaged-2-snapshot-0000000000000007.data`;
      const file = await net.machine(1).disk.mount().open(path, "create");
      await file.write(new Uint8Array(1000), 0);
      await file.close();
      expect((await putUntilRefused(client.clerk)).error).toMatchObject({ code: "DISK_FULL" });
      await sleep(net, 3000);
      expect(net.node(1).status().keptFiles).toMatchObject({ operatorBytes: 1000, operatorPaths: [path] });
      expect(findingsOf(healthOf(await client.status())).filter(({ text }) => text.includes(path))).toHaveLength(1);
      net.machine(1).disk.lose(path);
      await net.until(() => net.node(1).status().keptFiles === undefined);
    },
    { nodes: 1 },
  ));

test("a snapshot that was sent to a follower frees its space once it is superseded", () =>
  withNodes(async (net) => {
    limit(net);
    await beginWithout(net, 3);
    const client = net.connect();
    for (let i = 0; i < 2; i++) await putAll(client.clerk);
    await net.node(1).snapshot("kv");
    await sleep(net, 2000);
    await restart(net);
    await sleep(net, 3000);
    await client.transferLeadership(1);
    await net.start(3);
    await sleep(net, 3000);
    net.crash(2);
    for (let i = 0; i < 2; i++) await putAll(client.clerk);
    expect(await client.clerk.get("key/0", LIMIT)).toBe(VALUE);
  }));

/** Node 1 is the group "source". The other nodes are the group "target", and hold the map. */
async function sharded(net: NodeCluster, targets: number[]) {
  const at = (id: number) => `${net.addressOf(id).host}:${net.addressOf(id).port}`;
  for (const ids of [[1], targets]) {
    await Promise.all(ids.map((id) => net.start(id, { nodes: ids.map((each) => net.addressOf(each)) })));
  }
  const client = net.connect({ nodes: targets.map(at) });
  await client.shards.init({ count: 2 });
  await client.shards.join("source", [at(1)]);
  await client.shards.join("target", targets.map(at));
  const places: Record<string, { folder: string; shard: number }> = {};
  for (let i = 0; Object.keys(places).length < 2; i++) {
    const { owner, shard } = await client.shards.where(`t${i}/key`);
    places[owner!.name] = { folder: `t${i}/`, shard };
  }
  return { client, source: places["source"]!, target: places["target"]! };
}

const SPARES = { nodes: 0, spares: 4 };

test.each([
  ["keys", 30, 1],
  ["history", 1, 30],
])("a move does not begin if its %s would overfill the target's followers", (_, keys, rounds) =>
  withNodes(async (net) => {
    limit(net, [3, 4]);
    const { client, source, target } = await sharded(net, [2, 3, 4]);
    await client.transferLeadership(2);
    for (let i = 0; i < rounds; i++) await putAll(client.clerk, source.folder, keys);
    await sleep(net, 1000);
    await expect(client.shards.move(source.shard, "target", LIMIT)).rejects.toThrow(/disk space/);
    expect(kvOf(net, 3).logBytes + kvOf(net, 3).snapshotBytes).toBeLessThan(VALUE.length);
    await putAll(client.clerk, target.folder, 1);
    limit(net, [3, 4], 1e7);
    await sleep(net, 15_000);
    expect((await client.shards.where(source.folder)).owner).toMatchObject({ name: "target" });
  }, SPARES),
);

test("a move reserves its room before the first part, and returns what it has not used", () =>
  withNodes(async (net) => {
    limit(net, [2]);
    const { client, source } = await sharded(net, [2]);
    await putAll(client.clerk, source.folder, 5);
    await sleep(net, 1000);
    const { diskClaims } = net.node(2).groupOf("kv").kv!;
    const claim = vi.spyOn(diskClaims, "claim");
    await client.shards.move(source.shard, "target", LIMIT);
    expect(claim).toHaveReturnedWith(true);
    expect(diskClaims.bytes).toBe(0);
  }, SPARES));

test("writes cannot take reserved room until the claim of a dead mover has expired", () =>
  withNodes(async (net) => {
    limit(net, [2]);
    const { client, source, target } = await sharded(net, [2]);
    net
      .node(2)
      .groupOf("kv")
      .kv!.diskClaims.claim(source.shard, 9, VALUES * VALUE.length, Infinity);
    await expect(putAll(client.clerk, target.folder)).rejects.toMatchObject({ code: "TIMEOUT" });
    expect(await client.clerk.delete(`${target.folder}0`, LIMIT)).toBe(true);
    await sleep(net, 20_000);
    await putAll(client.clerk, target.folder);
  }, SPARES));

test("an abandon whose backup does not fit changes nothing", () =>
  withNodes(async (net) => {
    limit(net, [2]);
    const { client, source } = await sharded(net, [2]);
    await putAll(client.clerk, source.folder, 30);
    const from: Uint8Array[] = [];
    for await (const chunk of client.backup()) from.push(chunk);
    net.crash(1);
    const abandon = () => client.shards.leave("source", { abandon: true, from, above: 1e6 });
    const before = await client.shards.controller().state();
    await expect(abandon()).rejects.toMatchObject({ code: "MOVE_BLOCKED" });
    expect((await client.shards.controller().state()).config).toEqual(before.config);
    limit(net, [2], 4.5e6);
    await sleep(net, 1000);
    await abandon();
    expect(await client.clerk.get(`${source.folder}29`, LIMIT)).toBe(VALUE);
  }, SPARES));

test("a compaction frees a log that ends with a change of members", () =>
  withNodes(async (net) => {
    const client = await begin(net);
    const space = await spaceOf(net);
    await putAll(client.clerk, "more/", 5);
    await client.members.remove(3);
    await sleep(net, 1000);
    await space.compact(new AbortController().signal);
    await sleep(net, 1000);
    expect(space.logBytes).toBeLessThan(VALUE.length);
  }));

// A follower cannot hold back writes, so entries land in the segment that its snapshot was meant to free.
test.each([
  ["a small maxRaftState", { maxRaftState: 2000 }, false],
  ["a large maxRaftState", { maxRaftState: 4e6, engine: "paxos" }, false],
  ["an operator", { maxRaftState: 64e6 }, true],
] as const)("a snapshot for %s leaves a follower the room for its next one", (_, settings, isAsked) =>
  withNodes(
    async (net) => {
      await net.startAll();
      const { clerk } = net.connect();
      const follower = 1 + ((await net.leader()).id % 3);
      limit(net, [follower], 9e6);
      await sleep(net, 1000);
      await putAll(clerk, "key/", 75);
      const asked = isAsked ? net.node(follower).snapshot("kv") : undefined;
      await Promise.all([asked, putAll(clerk, "more/", 2)]);
      await sleep(net, 20_000);
      // The state takes 43 % of the disk.
      expect(net.node(follower).status().diskSpace).toBe("ok");
      expect(kvOf(net, follower).store).toMatchObject({ keys: 77 });
    },
    { settings },
  ),
);

test.each([
  ["raft", 1e6],
  ["paxos", 2000],
] as const)("a finished snapshot does not wait behind later entries (%s, maxRaftState %i)", (engine, maxRaftState) =>
  withNodes(
    async (net) => {
      const writers = 4;
      limit(net, net.ids, 3 * writers * 15 * VALUE.length + maxRaftState);
      await net.startAll();
      const overwrite = async (_: unknown, writer: number) => {
        const { clerk } = net.connect();
        for (let i = 0; i < 5; i++) await putAll(clerk, `${writer}/`, 15);
      };
      await Promise.all(Array.from({ length: writers }, overwrite));
      await untilAll(net, "ok");
      await net.until(() => net.ids.every((id) => kvOf(net, id).store!.revision === writers * 75));
    },
    { disk: { syncMs: [1, 3] }, conditions: { delayMs: [1, 5] }, settings: { engine, maxRaftState }, limitMs: 60_000 },
  ),
);

test("on a slow disk, a compaction waits for its new segment before it takes the snapshot", () =>
  withNodes(
    async (net) => {
      limit(net, net.ids, 3 * 48 * VALUE.length);
      await net.startAll();
      const overwrite = async (_: unknown, writer: number) => {
        const { clerk } = net.connect();
        for (let i = 0; i < 36; i++) await clerk.put(`${writer}/${i % 12}`, VALUE, { timeoutMs: 30_000 });
      };
      await Promise.all(Array.from({ length: 4 }, overwrite));
      await sleep(net, 60_000);
      expect(net.running.map((node) => node.status().diskSpace)).toEqual(["ok", "ok", "ok"]);
    },
    { disk: { syncMs: [100, 300] }, conditions: { delayMs: [1, 5] } },
  ));

test("a disk that hangs while a compaction begins its new segment keeps the room for the next snapshot", () =>
  withNodes(
    async (net) => {
      limit(net, [1], 9e6);
      await net.startAll();
      const { clerk } = net.connect();
      await putAll(clerk, "key/", 75);
      net.machine(1).timing.hungUntil = net.runtime.clock.now() + 4000;
      const put = putAll(clerk, "more/", 1);
      await sleep(net, 100);
      await Promise.all([put, net.node(1).snapshot("kv")]);
      await sleep(net, 10_000);
      expect(net.node(1).status().diskSpace).toBe("ok");
    },
    { nodes: 1, disk: { syncMs: [1, 3] }, settings: { maxRaftState: 64e6 } },
  ));

test("a long sync does not prolong the waits of a later compaction", () =>
  withNodes(async (net) => {
    const client = await begin(net);
    await client.transferLeadership(2);
    const space = await spaceOf(net);
    await putAll(client.clerk, "more/", 1);
    const { timing } = net.machine(1);
    timing.extraSyncMs = 1000;
    await client.members.remove(3);
    await sleep(net, 5000);
    timing.extraSyncMs = 0;
    const begunMs = net.runtime.clock.now();
    await space.compact(new AbortController().signal);
    expect(net.runtime.clock.now() - begunMs).toBeLessThan(3000);
  }));

test("a log that fills the disk leaves the room for a snapshot with a small history", () =>
  withNodes(
    async (net) => {
      limit(net, [1]);
      const client = await begin(net);
      await client.transferLeadership(2);
      const mayFree = vi.spyOn(await spaceOf(net), "mayFree").mockReturnValue(false);
      for (let i = 0; i < 2; i++) await putAll(client.clerk);
      await net.until(() => kvOf(net, 1).disk!.health === "full");
      mayFree.mockRestore();
      await sleep(net, 10_000);
      expect(net.node(1).status().diskSpace).toBe("ok");
    },
    { settings: { maxHistoryBytes: 60_000 } },
  ));

test.each([
  [200, 400],
  [100, 250],
])("a follower that compacts slowly is never full (syncs of %i ms, a put every %i ms)", (syncMs, pauseMs) =>
  withNodes(async (net) => {
    limit(net, [1]);
    const client = await begin(net);
    await client.transferLeadership(2);
    net.machine(1).timing.extraSyncMs = syncMs;
    for (let i = 0; i < 3 * VALUES; i++) {
      await client.clerk.put(`key/${i % VALUES}`, VALUE, LIMIT);
      await sleep(net, pauseMs);
      expect(net.node(1).status().diskSpace).not.toBe("full");
    }
    await untilAll(net, "ok");
  }),
);

test("a blocked log that ends with an unapplied entry keeps the room for its next snapshot", () =>
  withNodes(
    async (net) => {
      limit(net, [1], 9e6);
      await net.startAll();
      const client = net.connect();
      await client.transferLeadership(1);
      await putAll(client.clerk, "key/", 75);
      const space = await spaceOf(net);
      net.isolate(1);
      const put = client.clerk.put("unapplied", "", { timeoutMs: 30_000 });
      await sleep(net, 100);
      const isBlocked = vi.spyOn(space, "isBlocked", "get").mockReturnValue(true);
      await net.until(() => kvOf(net, 1).snapshotIndex > 75);
      isBlocked.mockRestore();
      net.rejoin(1);
      await put;
      await sleep(net, 10_000);
      expect(net.node(1).status().diskSpace).toBe("ok");
    },
    { settings: { maxRaftState: 64e6 } },
  ));

test("a disk that gets tight is compacted, although the last compaction left larger files", () =>
  withNodes(
    async (net) => {
      limit(net, [1], 30e6);
      await net.startAll();
      const { clerk } = net.connect();
      while (kvOf(net, 1).snapshotBytes < 4.5e6) await putAll(clerk);
      const space = await spaceOf(net);
      await putAll(clerk, "key/", 1);
      await space.compact(new AbortController().signal);
      // This disk has no room for the history, so the next snapshot is smaller.
      limit(net, [1], 14e6);
      await sleep(net, 2000);
      await putAll(clerk, "key/", 1);
      await net.node(1).snapshot("kv");
      await sleep(net, 1000);
      expect(kvOf(net, 1).snapshotBytes).toBeLessThan(1.1e6);
      limit(net, [1], 4e6);
      for (let i = 0; i < 5; i++) await putAll(clerk);
    },
    { nodes: 1, settings: { maxRaftState: 200_000, maxHistoryBytes: 4e6 } },
  ));

test("on a tight disk, a snapshot that a close interrupts rejects", () =>
  withNodes(
    async (net) => {
      limit(net, [1], 9e6);
      await net.startAll();
      await putAll(net.connect().clerk, "key/", 70);
      const node = net.node(1);
      const closed = sleep(net, 40).then(() => node.close());
      await expect(node.snapshot("kv")).rejects.toMatchObject({ code: "STOPPED" });
      await closed;
    },
    { nodes: 1, disk: { syncMs: [3, 5] }, settings: { maxRaftState: 64e6 } },
  ));

test("on a tight disk, a state machine that cannot take a snapshot stops its group", () =>
  withNodes(
    async (net) => {
      const values: string[] = [];
      const snapshot = vi.fn<() => Buffer[]>(() => [Buffer.from(values.join())]);
      const apply = ([at, value]: [number, string]) => void (values[at] = value);
      limit(net);
      await net.start(1, { stateMachines: { own: { apply, snapshot, restore() {} } } });
      const submitAll = async (count: number, bytes: number) => {
        for (let i = 0; i < count; i++) {
          await net
            .node(1)
            .rsm("own")
            .submit([i % 50, "v".repeat(bytes)], LIMIT);
        }
      };
      await submitAll(100, 10_000);
      await sleep(net, 2000);
      snapshot.mockClear().mockImplementation(() => {
        throw new Error("a bug");
      });
      await expect(submitAll(2000, 1000)).rejects.toThrow();
      expect(net.failures).toMatchObject([{ error: { code: "STATE_MACHINE" } }]);
      expect(snapshot.mock.calls.length).toBeLessThan(4);
    },
    { nodes: 1, settings: { maxRaftState: 200_000 } },
  ));

test("a compaction that fails in one group does not let another overfill the disk", () =>
  withNodes(
    async (net) => {
      limit(net, [1]);
      const { clerk } = await begin(net);
      vi.spyOn(net.node(1).groupOf("users"), "snapshot").mockRejectedValue(new Error("EIO"));
      expect((await putUntilRefused(clerk)).error).toMatchObject({ code: "DISK_FULL" });
      await clerk.deleteRange("", LIMIT);
      await untilAll(net, "ok");
    },
    { nodes: 1 },
  ));

test("the audit log names the shard of a reservation", () => {
  expect(describeStep([ShardKind.claim, 1, 2, 750_000])).toBe("reserve disk space for shard 1 at epoch 2");
});

test("files that await their confirmation do not block the log that brings it", () =>
  withNodes(async (net) => {
    const client = await begin(net);
    const isConfirmed = vi.spyOn(net.node(1).groupOf("kv").integrity, "isConfirmed", "get").mockReturnValue(false);
    diverge(net);
    await client.verify();
    await sleep(net, 5000);
    limit(net, [1], 1e9);
    await fillUp(net, 1);
    net.machine(1).disk.faults.capacityBytes += (VALUES / 2) * VALUE.length;
    await sleep(net, 2000);
    await client.clerk.put("later", "", LIMIT);
    await sleep(net, 2000);
    expect(kvOf(net, 1).disk).toMatchObject({ health: "ok" });
    isConfirmed.mockRestore();
    await untilAll(net, "ok");
  }));

test("a log of overwritten values is freed while most of the disk is still free for a burst", () =>
  withNodes(
    async (net) => {
      await net.startAll();
      limit(net, [1], 20e6);
      const { clerk } = net.connect();
      await sleep(net, 1000);
      for (let written = 0; written < 4e6; written += VALUE.length) await clerk.put("key", VALUE);
      await sleep(net, 2000);
      expect(kvOf(net, 1).disk!.logBytes).toBeLessThan(3e6);
    },
    { nodes: 1, settings: { maxRaftState: 64e6 } },
  ));
