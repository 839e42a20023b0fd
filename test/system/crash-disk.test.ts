// @module-tag slow

import { beforeEach, expect } from "vitest";

import { DEFAULT_ENGINE } from "../../server/config/settings.js";
import { until } from "../../tools/launcher/index.js";
import { needs } from "../harness/platform.js";
import { crashTest, MAX_RAFT_STATE, type Scene } from "../harness/process/crash-story.js";
import { smallDisks, type SmallDisk } from "../harness/process/small-disks.js";
import { byDepth } from "../harness/runner/depth.js";

beforeEach(() => needs("linux"));

/**
 * Fills one node's disk for a while, in a way that no reserve helps with. The node must report it, give up leadership,
 * and recover when space is freed.
 */
async function fillFor({ cluster, load }: Scene, disk: SmallDisk, role: "leader" | "follower"): Promise<void> {
  const before = await cluster.leader();
  const victim = role === "leader" ? before.id : (cluster.others(before.id)[0] as number);
  const { pid } = cluster.running(victim);

  disk.fill(cluster, victim);
  await cluster.until(victim, "finds its disk full", (group) => group.disk?.health === "full");
  if (role === "leader") {
    await cluster.leader(before.term);
    await cluster.until(victim, "leads no longer", (group) => group.role !== "leader");
  }
  await load.progress(byDepth(100, 400));
  expect(cluster.running(victim).errors).toMatch(/"the disk is full"/);
  expect(cluster.running(victim).errors).toMatch(/node-\d\/kv[^"]*(space|size)[^"]*writing then resumes automatically/);
  expect(await cluster.until(victim, "reports its status", () => true)).toMatchObject({
    failure: null,
    disk: { health: "full" },
  });

  disk.free(cluster, victim);
  await cluster.until(victim, "has space again", (group) => group.disk?.health === "ok");
  // The node must count towards the majority again, so pause another node.
  const { id } = await cluster.leader();
  const other = cluster.running(cluster.others(victim, id)[0] as number);
  other.signal("SIGSTOP");
  await load.progress(byDepth(30, 100));
  other.signal("SIGCONT");
  expect(cluster.running(victim).pid).toBe(pid);
}

/** Another program takes all free space on every node. The nodes go on with their reserves. */
async function fillAll({ cluster, load }: Scene, disk: SmallDisk): Promise<void> {
  await using client = cluster.connect();
  await until(15_000, "all nodes have a reserve", async () =>
    (await client.status()).every(({ status }) => (status?.reserveBytes ?? 0) >= 512 << 10),
  );
  for (const id of cluster.ids) disk.fill(cluster, id);
  const { lastIndex } = await cluster.until(1, "reports its status", () => true);
  await load.progress(byDepth(100, 200));
  for (const id of cluster.ids) {
    await client.snapshot(id);
    await cluster.until(id, "has saved a snapshot", (group) => group.disk!.snapshotIndex > lastIndex);
  }
  for (const id of cluster.ids) expect(cluster.running(id).errors).not.toMatch(/the disk (hangs|is full)/);
}

// While space is short, each node decides for itself whether its snapshot holds the history.
const settings = { maxRaftState: MAX_RAFT_STATE, maxHistoryBytes: 0 };

for (const disk of smallDisks()) {
  const { name, starterFor } = disk;
  if (starterFor === undefined) {
    crashTest(`a full disk, by ${name}: of the leader, of a follower`, { settings }, async (scene) => {
      await fillFor(scene, disk, "leader");
      await fillFor(scene, disk, "follower");
    });
  } else {
    const options = { engines: [DEFAULT_ENGINE], settings, starterFor };
    crashTest(`full disks, by ${name}: of all nodes`, options, (scene) => fillAll(scene, disk));
  }
}
