// @module-tag slow

import { describe, expect, test } from "vitest";

import type { Clerk } from "../../../kvraft/index.js";
import { readParts, writeBackup } from "../../../server/backup/format.js";
import { inspect } from "../../../server/offline/inspect-backup.js";
import { IDLE_MS } from "../../../server/backup/protocol.js";
import type { KvClient } from "../../../server/index.js";
import { PAUSE_KEY } from "../../../shards/map.js";
import { begin, collect } from "../../harness/backups.js";
import { backupOfDisk } from "../../harness/sim/restores.js";
import { type Layout, type RestorableNodes, restoreStory } from "../../harness/sim/sharded-backups.js";
import { failure, fill, KEYS, NEW, ownersOf, stateOf, valuesOf } from "./sharded-store.js";

describe("a restored sharded store", () => {
  test(
    "takes a connected client away from old groups that still run",
    restoreStory(async (nodes) => {
      const client = await nodes.startStore();
      await fill(client.clerk);
      const backup = await collect(client.backup());
      await fill(client.clerk, "lost");
      await nodes.stop(1);
      await (await nodes.restore(backup, { ...NEW, map: [1] })).startAll();
      await nodes.sleep(3000);
      expect(await valuesOf(client.clerk)).toEqual(["saved"]);
    }),
  );

  test(
    "takes a connected client back to a group's address whose node had been removed",
    restoreStory(async (nodes) => {
      const client = await nodes.startStore();
      await fill(client.clerk);
      const backup = await collect(client.backup());
      // The client follows the group to node 4 without reading the map, so its map has the same addresses as the
      // restored one.
      await nodes.machines.join(4, {}, [2]);
      await nodes.connect([2]).members.replace(2, nodes.machines.addressOf(4));
      await nodes.sleep(1000);
      await nodes.stop(1, 2, 3, 4);
      await (await nodes.restore(backup, OLD)).startAll();
      expect(await valuesOf(client.clerk)).toEqual(["saved"]);
    }),
  );

  test(
    "creates its first shards above the old store's tokens",
    restoreStory(async (nodes) => {
      await nodes.start([1]);
      const client = nodes.connect([1]);
      await client.shards.init({ count: 2 });
      const backup = await collect(client.backup());
      await Promise.all([nodes.start([2]), nodes.start([6])]);
      await client.shards.join("east", nodes.addresses([2]));
      const { token } = await client.clerk.lock("job");
      await (await nodes.restore(backup, { map: [5] })).startAll();
      const restored = nodes.connect([5]);
      await restored.shards.join("east", nodes.addresses([6]));
      expect((await restored.clerk.lock("job")).token).toBeGreaterThan(token);
    }),
  );

  test(
    "keeps a map outside the client's group, a group's own cluster id and engine, and the jobs of its shards",
    restoreStory(async (nodes) => {
      const home = { groups: ["kv", "maps"] };
      const far = { clusterId: "far", engine: "paxos" } as const;
      await Promise.all([nodes.start([1], home), nodes.start([2], far)]);
      const { clerk, shards } = nodes.connect([1], { group: "maps" });
      await shards.init({ count: 2 });
      await shards.join("east", nodes.addresses([2]), { clusterId: "far" });
      await Promise.all([fill(clerk), clerk.put("every/report/.last", "0")]);
      const backup = await collect(nodes.connect([1]).backup());
      const { report, start } = await nodes.restore(backup, { map: [5], east: [6] }, { skipMissedJobs: true });
      expect(report).toMatchObject({ shardClusters: [far], jobs: [{ name: "report" }] });
      await Promise.all([start("map", home), start("east", far)]);
      const restored = nodes.connect([5], { group: "maps" }).clerk;
      expect([await valuesOf(restored), await restored.entry("every/report/.last")]).toEqual([["saved"], null]);
    }),
  );

  test(
    "has every write once, finishes the pending change, keeps its users, and leaves the old store alone",
    restoreStory(async (nodes) => {
      const client = await nodes.startStore();
      const { clerk, shards } = client;
      await nodes.start([4]);
      const secret = await client.users.set("ada", { read: ["tenant"], write: ["tenant"] });
      await fill(clerk);
      let rounds = 0;
      const idle = new AbortController();
      const load = (async () => {
        for (; !idle.signal.aborted; await nodes.sleep(50)) {
          await Promise.all(KEYS.map((key) => clerk.append(key, ` ${rounds}`)));
          rounds++;
        }
      })();
      await shards.join("north", nodes.addresses([4]));
      await nodes.machines.until(() => rounds > 0);
      const acknowledged = rounds;
      // The first chunk follows the pause, and precedes the capture of the map.
      const reading = await begin(client.backup(), 1);
      await shards.leave("east", { wait: false });
      // The mover would finish the change in this time.
      await nodes.sleep(1000);
      const backup = await reading.rest();
      idle.abort();
      await load;

      const found = await inspect([backup]);
      const groups = found.shards!.clusters.flatMap((each) => each.groups.flatMap(({ sharding }) => sharding ?? []));
      expect(groups.flatMap((each) => each.shards).sort()).toEqual([0, 1, 2, 3]);
      expect(groups.find(({ name }) => name === "east")?.shards).not.toEqual([]);
      expect(found.problem).toBeUndefined();
      await shards.controller().resume();
      await fill(clerk, "old store");
      const before = await stateOf(client);

      const { report, startAll } = await nodes.restore(backup, { ...NEW, north: [8, 9, 10] });
      expect(report.users).toContain("ada");
      await startAll();
      const restored = nodes.connect(NEW.map);
      await restored.shards.controller().resume();
      expect(new Set(await ownersOf(restored))).toEqual(new Set(["west", "north"]));
      const ada = nodes.connect(NEW.map, { secret: secret! }).clerk;
      expect(await keysOf(ada)).toEqual(KEYS);
      for (const value of await valuesOf(ada)) {
        const numbers = value.split(" ").slice(1).map(Number);
        expect(numbers).toEqual(numbers.map((_, i) => i));
        expect(numbers.length).toBeGreaterThanOrEqual(acknowledged);
      }
      await fill(ada, "new store");
      await expect(ada.put("other", "x")).rejects.toMatchObject({ code: "NOT_PERMITTED" });
      const configs = await Promise.all([0, 1, 2, 3, 4].map((n) => restored.shards.controller().query(n)));
      const map = JSON.stringify([await stateOf(restored), configs]);
      for (const address of nodes.addresses([1, 2, 3, 4])) expect(map).not.toContain(address);
      expect(await valuesOf(clerk)).toEqual(["old store"]);
      expect((await stateOf(client)).placements).toEqual(before.placements);
    }),
  );

  test(
    "keeps groups that share a cluster, with the map or with each other, and the plain groups beside them",
    restoreStory(async (nodes) => {
      const two = { groups: ["kv", "second", "plain"] };
      await Promise.all([nodes.start([1]), nodes.start([2], two)]);
      const client = nodes.connect([1]);
      await client.shards.init({ count: 6 });
      await client.shards.join("home", nodes.addresses([1]));
      await client.shards.join("east", nodes.addresses([2]));
      await client.shards.join("west", nodes.addresses([2]), { group: "second" });
      await fill(client.clerk);
      await nodes.connect([2], { group: "plain" }).clerk.put("own", "key");
      const backup = await collect(client.backup());
      const twice = nodes.restore(backup, NEW);
      await expect(twice).rejects.toMatchObject({ message: expect.stringContaining("run in one cluster") });
      const { report, start } = await nodes.restore(backup, { map: [5], west: [6] });
      expect(report.shardClusters).toMatchObject([{ shardGroups: [{ name: "east" }, { name: "west" }] }]);
      await Promise.all([start("map"), start("west", two)]);
      expect(await valuesOf(nodes.connect([5]).clerk)).toEqual(["saved"]);
      expect(await nodes.connect([6], { group: "plain" }).clerk.get("own")).toBe("key");

      const alone = await nodes.restore(await collect(nodes.connect([2]).backup()), { map: [8] });
      expect(alone.report.emptiedGroups).toEqual(["kv", "second"]);
      await alone.start("map", two);
      expect(await keysOf(nodes.connect([8]).clerk)).toEqual([]);
      expect(await nodes.connect([8], { group: "plain" }).clerk.get("own")).toBe("key");
    }),
  );

  test(
    "continues above all old tokens and versions, also the second time, and tells the old clients",
    restoreStory(async (nodes) => {
      const client = await nodes.startStore();
      const { clerk } = client;
      await fill(clerk);
      const known = await clerk.lock("known", { ttlMs: 60_000 });
      await clerk.put("brief/key", "x", { ttlMs: 3000 });
      const backup = await collect(client.backup());
      for (let round = 0; round < 2; round++) {
        await fill(clerk, "lost");
        const { version } = (await clerk.entry("tenant1/key"))!;
        const lock = await clerk.lock("job", { ttlMs: 60_000 });
        const watch = clerk.watch("tenant1/")[Symbol.asyncIterator]().next();
        watch.catch(() => {});
        await nodes.sleep(100);
        const { revision, placements } = await stateOf(client);
        await nodes.stop(1, 2, 3);
        // The groups swap their addresses, so the client's cached placements lead to the wrong ones.
        const { startAll } = await nodes.restore(backup, round === 0 ? { ...OLD, east: [3], west: [2] } : OLD);
        await startAll();
        await expect(watch).rejects.toMatchObject({ code: "COMPACTED" });
        expect(await valuesOf(clerk)).toEqual(["saved"]);
        expect([lock.signal.reason, known.signal.reason]).toMatchObject([{ code: "LOCK_LOST" }, { code: "LOCK_LOST" }]);
        expect((await clerk.entry("tenant1/key"))?.version).toBeGreaterThan(version);
        expect(await clerk.withLock("job", {}, ({ token }) => token)).toBeGreaterThan(lock.token);
        expect(await clerk.tryLock("known")).toBeNull();
        const state = await stateOf(client);
        expect(state).toMatchObject({ isPaused: false, leftovers: [] });
        expect(state.revision).toBeGreaterThan(revision);
        expect(state.placements[0]?.epoch).toBeGreaterThan(Math.max(...placements.map(({ epoch }) => epoch)));
        await nodes.sleep(4000);
        expect(await clerk.entry("brief/key")).toBeNull();
      }
    }),
  );

  test(
    "neither reads nor moves the shards of an old group that runs at one of its addresses",
    restoreStory(async (nodes) => {
      const client = await nodes.startStore();
      await fill(client.clerk);
      const { start } = await nodes.restore(await collect(client.backup()), { ...NEW, east: OLD.east });
      await Promise.all([start("map"), start("west")]);
      const restored = nodes.connect(NEW.map);
      const places = await Promise.all(KEYS.map((key) => restored.shards.where(key)));
      const key = KEYS[places.findIndex(({ owner }) => owner?.name === "east")]!;
      await expect(restored.clerk.put(key, "new", { timeoutMs: 500 })).rejects.toMatchObject({ code: "TIMEOUT" });
      await restored.shards.leave("east", { timeoutMs: 2000 }).catch(() => {});
      expect(await ownersOf(restored)).toEqual(await ownersOf(client));
      expect(await valuesOf(client.clerk)).toEqual(["saved"]);
    }),
  );
});

test(
  "a restore refuses a part of a sharded store, and groups without new addresses",
  restoreStory(async (nodes) => {
    const client = await nodes.startStore();
    const backup = await collect(client.backup());
    const refused = (layout: Layout, why: string) => expect(nodes.restore(backup, layout)).rejects.toThrow(why);
    await refused({ map: [5], east: [6] }, "group west has no new nodes");
    await refused({ ...NEW, south: [8] }, 'has no group "south"; it has east, west');
    await refused({ ...NEW, west: [5] }, "is given twice");
    await expect(nodes.restore(backup, NEW, { nodes: undefined })).rejects.toThrow("nodes of the map's cluster");
    await expect(collect(nodes.connect([2]).backup())).rejects.toMatchObject(
      failure("BACKUP_UNSUPPORTED", 'group "east" of a sharded store'),
    );
    await expect(collect(nodes.machines.node(1).backup())).rejects.toMatchObject(
      failure("BACKUP_UNSUPPORTED", "connect()"),
    );
    await nodes.stop(1, 2, 3);
    for (const [id, why] of [
      [1, "lacks 4 of 4 shards"],
      [2, "cannot be restored alone"],
    ] as const) {
      const part = await collect(await backupOfDisk(nodes.machines, id, "raft", { kv: "kv" }));
      const { problem, groups } = await inspect([part]);
      expect(problem).toContain(why);
      if (id === 2) {
        const shards = [expect.any(Number), expect.any(Number)];
        expect(groups[0]!.sharding).toEqual({ name: "east", hasMap: false, isCovered: false, shards });
      }
      await expect(nodes.restore(part, { map: [5] })).rejects.toMatchObject(failure("BACKUP_INCOMPLETE", why));
    }
  }),
);

describe("the backup of a sharded store fails, and ends its pause,", () => {
  const story = (tell: (client: KvClient, nodes: RestorableNodes) => Promise<void>) =>
    restoreStory(async (nodes) => {
      const client = await nodes.startStore();
      await fill(client.clerk);
      await tell(client, nodes);
      expect((await stateOf(client)).isPaused).toBe(false);
    });

  test(
    "if a group is dead, dies, or has lost its data",
    story(async (client, nodes) => {
      const reading = await begin(client.backup({ requestTimeoutMs: 1000 }), 3);
      await nodes.stop(3);
      await expect(reading.rest()).rejects.toMatchObject(failure("UNAVAILABLE", "group west"));
      const again = () => collect(client.backup({ requestTimeoutMs: 1000 }));
      await expect(again()).rejects.toMatchObject(failure("UNAVAILABLE", "group west"));
      await nodes.start([3], { dataDir: "/empty" });
      await expect(again()).rejects.toMatchObject(failure("UNAVAILABLE", "belongs to cluster"));
    }),
  );

  test(
    "if a move cannot finish",
    story(async (client, nodes) => {
      const isMoving = async () => (await stateOf(client)).placements.some(({ to }) => to !== null);
      await client.shards.leave("east", { wait: false });
      while (!(await isMoving()));
      await nodes.stop(3);
      await expect(collect(client.backup({ requestTimeoutMs: 1000 }))).rejects.toMatchObject(
        failure("UNAVAILABLE", "to group west has not finished"),
      );
    }),
  );

  test(
    "if the pause is lost and a shard moves into a group that has been copied",
    story(async (client, nodes) => {
      const stream = client.backup();
      // The preamble, and for each of two clusters a header and two groups of one piece.
      const reading = await begin(stream, 11);
      const map = nodes.mapClerk(1);
      await map.delete(PAUSE_KEY);
      await client.shards.leave("west");
      await expect(reading.rest()).rejects.toMatchObject(failure("BACKUP_INTERRUPTED", "has moved"));
    }),
  );

  test(
    "if its client is closed",
    story(async (_, nodes) => {
      const other = nodes.connect([1]);
      const reading = await begin(other.backup(), 8);
      await other.close();
      await expect(reading.rest()).rejects.toMatchObject({ code: "STOPPED" });
    }),
  );

  test(
    "if it is aborted, left, overtaken or stalled",
    story(async (client, nodes) => {
      const stop = new AbortController();
      const aborted = await begin(client.backup({ signal: stop.signal }), 3);
      await expect(collect(client.backup({ requestTimeoutMs: 500 }))).rejects.toMatchObject({ code: "BUSY" });
      stop.abort();
      await (await begin(client.backup({ requestTimeoutMs: 500 }), 3)).leave();
      await expect(aborted.rest()).rejects.toMatchObject({ code: "ABORTED" });
      const stalled = await begin(client.backup({ requestTimeoutMs: 500 }), 3);
      await nodes.stop(2, 3);
      await nodes.sleep(IDLE_MS + 1000);
      expect((await stateOf(client)).isPaused).toBe(false);
      await expect(stalled.rest()).rejects.toMatchObject(failure("BACKUP_INTERRUPTED", "the reader"));
    }),
  );
});

test(
  "an edited backup with valid checksums is refused if a group's name is a path, or if its map is no JSON",
  restoreStory(async (nodes) => {
    const backup = await collect((await nodes.startStore()).backup());
    async function* edited(from: string, to: string) {
      for await (const part of readParts([backup])) {
        const text = part.type === "snapshot" ? Buffer.from(part.bytes).toString("latin1") : null;
        yield text === null ? part : { ...part, bytes: Buffer.from(text.replaceAll(from, to), "latin1") };
      }
    }
    for (const [from, to] of [
      ["east", "../e"],
      ["east", "..\\e"],
      ['{"number"', '["number"'],
    ]) {
      await expect(nodes.restore(await collect(writeBackup(edited(from, to))), NEW)).rejects.toMatchObject(
        failure("BACKUP_DAMAGED", "shard map of the backup"),
      );
    }
  }),
);

async function keysOf(clerk: Clerk): Promise<string[]> {
  const keys: string[] = [];
  for await (const { key } of clerk.scan("tenant")) keys.push(key);
  return keys;
}

const OLD = { map: [1], east: [2], west: [3] };
