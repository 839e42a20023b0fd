import { expect, test } from "vitest";

import { collect } from "../../harness/backups.js";
import { failure, folderIn } from "../../harness/sim/sharded-nodes.js";
import { ABANDON, EAST, fill, keyIn, lossStory, operatorOf, stateOf, valuesOf, WEST } from "./abandon.shared.js";

test(
  "a lost group's shards begin empty above all its tokens, and backups, join and leave work again",
  lossStory(async (nodes, client) => {
    const { clerk, shards } = client;
    await expect(shards.leave("west", ABANDON)).rejects.toMatchObject(
      failure("GROUP_IN_USE", /is not lost: it replies/),
    );
    const lock = await clerk.lock(`${folderIn(0)}/lock`);
    const watch = clerk.watch(keyIn(0))[Symbol.asyncIterator]();
    const watched = watch.next().catch((error) => error.code);
    await nodes.sleep(100);
    await nodes.stop(WEST);
    await expect(collect(client.backup({ requestTimeoutMs: 500 }))).rejects.toThrow("shards leave west --abandon");

    const { abandoned } = await shards.leave("west", ABANDON);
    expect(abandoned!.lost).toEqual([0, 1].map((shard) => ({ shard, to: "east", keys: null, bytes: null })));
    expect(await valuesOf(client)).toEqual(["", "", "old", "old"]);
    expect([await watched, lock.signal.aborted]).toEqual(["COMPACTED", true]);
    const { token } = await clerk.lock(`${folderIn(0)}/lock`);
    expect([lock.token < abandoned!.revision, abandoned!.revision < token, token < 1e14]).toEqual([true, true, true]);

    await fill(client, "new");
    await collect(client.backup());
    expect(await shards.leave("west", ABANDON)).not.toHaveProperty("abandoned");
    await shards.join("west", await nodes.start([4]));
    await shards.leave("east");
    expect(await valuesOf(client)).toEqual(["new", "new", "new", "new"]);
  }),
);

test(
  "a backup refills the lost shards, wherever they were then, and a dry run changes nothing",
  lossStory(async (nodes, client) => {
    const from = [await collect(client.backup())];
    await client.shards.move(2, "west");
    await fill(client, "new");
    const { version } = (await client.clerk.entry(keyIn(0)))!;
    await nodes.stop(WEST);
    const before = await stateOf(client);
    const plan = await client.shards.leave("west", { ...ABANDON, from, dryRun: true });
    expect(plan.abandoned!.lost).toMatchObject([0, 1, 2].map((shard) => ({ shard, keys: 1 })));
    expect((await stateOf(client)).config).toEqual(before.config);
    expect(await client.shards.leave("west", { ...ABANDON, from })).toMatchObject({ moves: [] });
    expect(await valuesOf(client)).toEqual(["old", "old", "old", "new"]);
    expect((await client.clerk.entry(keyIn(0)))!.version).toBeGreaterThan(version);
  }),
);

test(
  "a restored store takes the backup that it was restored from, although only a group had cluster version 3",
  lossStory(
    async (nodes, old) => {
      await nodes.stop(EAST);
      await nodes.start([EAST], { maxClusterVersion: 3 });
      await nodes.sleep(2000);
      const backup = await collect(old.backup());
      await nodes.stop(1, EAST, WEST);
      const { report, startAll } = await nodes.restore(backup, { map: [1], east: [6], west: [7] });
      expect([report.backup.clusterIdentity, report.revision < 1e14]).toEqual([undefined, true]);
      await startAll();
      await nodes.stop(7);
      const client = operatorOf(nodes);
      await client.shards.leave("west", { ...ABANDON, from: [backup] });
      expect(await valuesOf(client)).toEqual(["old", "old", "old", "old"]);
    },
    { maxClusterVersion: 2 },
  ),
);
