import { expect, test } from "vitest";

import { ENGINE_NAMES } from "../../server/config/settings.js";
import { testVariants } from "../harness/runner/variants.js";
import { useSample, writeSample } from "../stored/sample.js";
import { expectView, readView } from "../stored/view.js";
import { current, latest, type Build } from "./build.js";
import { awaitClusterVersion, codeOf, LIMIT, makeLeader, takeSnapshots } from "./cluster.js";
import { moveFolder, ShardedStore } from "./sharded-store.js";
import { Workload } from "./workload.js";

testVariants(ENGINE_NAMES)("an upgraded sharded store serves the clients of both builds (%s)", async (engine) => {
  const store = await ShardedStore.create(engine);
  const old = await store.init(latest);
  const inSnapshot = await writeSample(old.clerk, "snapshot/", latest.library);
  await moveFolder(old, "snapshot/", "west");
  await takeSnapshots(store.west.clientOf(latest), [1]);
  await moveFolder(old, "sample/", "east");
  const samples = [inSnapshot, await writeSample(old.clerk, "sample/", latest.library)];
  const views = await Promise.all(samples.map((sample) => readView(old.clerk, sample)));
  const secret = (await old.users.set("reader", { read: ["snapshot/"] }, LIMIT))!;
  await store.crash();

  await store.startWith(current);
  for (const cluster of [store.east, store.west]) await awaitClusterVersion(cluster.clientOf(current));
  for (const [i, build] of [current, latest].entries()) {
    const { clerk } = store.east.clientOf(build);
    await expectView(clerk, samples[i]!, views[i]!);
    await useSample(clerk, samples[i]!);
    const reader = store.east.clientOf(build, { secret }).clerk;
    expect(await reader.get("snapshot/recreated", LIMIT)).toBe("second");
    expect(await codeOf(reader.get("sample/recreated", LIMIT))).toBe("NOT_PERMITTED");
  }
});

test("a sharded store upgrades node by node under load, and both builds move its shards", async () => {
  const store = await ShardedStore.create("raft", 3);
  const { east, west } = store;
  const old = await store.init(latest);
  const sample = await writeSample(old.clerk, "sample/", latest.library);
  const view = await readView(old.clerk, sample);
  const workload = await Workload.start(old);

  /** The leader of the map's cluster moves the shards, so its build decides which mover runs. */
  async function moveBothWays(client: typeof old, leader: number): Promise<void> {
    await makeLeader(old, leader);
    for (const group of ["west", "east", "west"]) {
      for (const folder of [sample.prefix, "load/"]) await moveFolder(client, folder, group);
      await workload.progress();
      await expectView(client.clerk, sample, view);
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

  // The mixed cluster can roll back, although it has held shards that the current build wrote.
  await moveFolder(old, sample.prefix, "east");
  await takeSnapshots(old, [1]);
  await upgradeEast(1, latest);
  await makeLeader(old, 1);
  await expectView(old.clerk, sample, view);

  for (const id of east.ids) await upgradeEast(id, current);
  await awaitClusterVersion(old);
  await useSample(old.clerk, sample);
  await workload.finish();
});
