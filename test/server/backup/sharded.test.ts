import { describe, expect, test } from "vitest";

import { readParts, writeBackup } from "../../../server/backup/format.js";
import { inspect } from "../../../server/backup/inspect.js";
import type { KvClient } from "../../../server/index.js";
import { PAUSE_KEY } from "../../../shards/map.js";
import { begin, collect } from "../../harness/backups.js";
import { backupOfDisk } from "../../harness/sim/restores.js";
import { restoreStory, type Layout, type RestorableNodes } from "../../harness/sim/sharded-backups.js";
import { failure, fill, NEW, stateOf, valuesOf } from "./sharded.shared.js";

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
      expect((await inspect([part])).problem).toContain(why);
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
