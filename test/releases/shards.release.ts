import { expect, onTestFinished, test } from "vitest";

import { ENGINE_NAMES } from "../../server/config/settings.js";
import { connect } from "../../server/index.js";
import { TestNodes } from "../harness/process/nodes.js";
import { Build, current, FORMAT_2, SINCE_0_2, toMixWith } from "./build.js";
import { awaitClusterVersion, codeOf, LIMIT, makeLeader, MixedCluster, takeSnapshots } from "./cluster.js";
import { expectSample, readSample, useSample, writeSample } from "./sample.js";
import { moveFolder, ShardedStore } from "./sharded-store.js";
import { Workload } from "./workload.js";

const beforeShards = Build.of(FORMAT_2);

test("a sharded store tells a client of 0.1.0 why it fails, and refuses a cluster of 0.1.0 as a group", async () => {
  const home = await TestNodes.start(1);
  const old = await MixedCluster.create({});
  await old.startWith(beforeShards);
  const client = connect({ nodes: home.addresses });
  const oldClient = beforeShards.connect({ nodes: home.addresses });
  const atOld = connect({ nodes: old.nodes });
  onTestFinished(async () => void (await Promise.all([client, oldClient, atOld].map((each) => each.close()))));
  await client.shards.init(LIMIT);

  const refusal = { code: "NOT_PERMITTED", message: expect.stringContaining("this store is sharded") };
  await expect(oldClient.clerk.get("a", LIMIT)).rejects.toMatchObject(refusal);
  await expect(oldClient.clerk.put("a", "1", LIMIT)).rejects.toMatchObject(refusal);

  const servers = old.nodes.map(({ host, port }) => `${host}:${port}`);
  const tooOld = { code: "VERSION_TOO_LOW", message: expect.stringContaining("upgrade node") };
  await expect(client.shards.join("old", servers, LIMIT)).rejects.toMatchObject(tooOld);
  expect(await atOld.shards.isSharded(LIMIT)).toBe(false);
  await expect(atOld.shards.init(LIMIT)).rejects.toMatchObject({ code: "VERSION_TOO_LOW" });
  await atOld.clerk.put("a", "1", LIMIT);
});

test.each(SINCE_0_2.flatMap((release) => ENGINE_NAMES.map((engine) => [release.name, engine, release] as const)))(
  "the sharded data of %s survives, and serves both clients (%s)",
  async (_, engine, release) => {
    const released = Build.of(release);
    const store = await ShardedStore.create(engine);
    const old = await store.init(released);
    const inSnapshot = await writeSample(old.clerk, "snapshot/", released);
    await moveFolder(old, "snapshot/", "west");
    await takeSnapshots(store.west.clientOf(released), [1]);
    await moveFolder(old, "sample/", "east");
    const samples = [inSnapshot, await writeSample(old.clerk, "sample/", released)];
    const views = await Promise.all(samples.map((sample) => readSample(old.clerk, sample)));
    const secret = (await old.users.set("reader", { read: ["snapshot/"] }, LIMIT))!;
    await store.crash();

    await store.startWith(current);
    for (const cluster of [store.east, store.west]) await awaitClusterVersion(cluster.clientOf(current));
    for (const [i, build] of [current, released].entries()) {
      const { clerk } = store.east.clientOf(build);
      await expectSample(clerk, samples[i]!, views[i]!);
      await useSample(clerk, samples[i]!);
      const reader = store.east.clientOf(build, { secret }).clerk;
      expect(await reader.get("snapshot/recreated", LIMIT)).toBe("second");
      expect(await codeOf(reader.get("sample/recreated", LIMIT))).toBe("NOT_PERMITTED");
    }
  },
);

test.each(toMixWith(SINCE_0_2))(
  "a sharded store of $name upgrades node by node under load, and moves shards between cluster versions",
  async (release) => {
    const released = Build.of(release);
    const store = await ShardedStore.create("raft", 3);
    const { east, west } = store;
    const old = await store.init(released);
    const sample = await writeSample(old.clerk, "sample/", released);
    const view = await readSample(old.clerk, sample);
    const workload = await Workload.start(old);

    /** The leader of the map's cluster moves the shards, so its build decides which mover runs. */
    async function moveBothWays(client: typeof old, leader: number): Promise<void> {
      await makeLeader(old, leader);
      for (const group of ["west", "east", "west"]) {
        for (const folder of [sample.prefix, "load/"]) await moveFolder(client, folder, group);
        await workload.progress();
        await expectSample(client.clerk, sample, view);
      }
    }
    async function upgradeEast(id: number, build: Build): Promise<void> {
      await east.awaitStatus(current, "--can-stop", String(id));
      await east.restartWith(id, build);
      await workload.progress();
    }

    // The only node of west cannot restart without a pause, so the workload waits in east meanwhile.
    await moveFolder(old, "load/", "east");
    await west.restartWith(1, current);
    await awaitClusterVersion(west.clientOf(current));
    await upgradeEast(1, current);
    await moveBothWays(old, 2);
    await moveBothWays(east.clientOf(current), 1);
    await awaitClusterVersion(old, release.clusterVersion);

    // The mixed cluster can still roll back, although it has held shards that a later cluster version wrote.
    await moveFolder(old, sample.prefix, "east");
    await takeSnapshots(old, [1]);
    await upgradeEast(1, released);
    await makeLeader(old, 1);
    await expectSample(old.clerk, sample, view);

    for (const id of east.ids) await upgradeEast(id, current);
    await awaitClusterVersion(old);
    await useSample(old.clerk, sample);
    await workload.finish();
  },
);
