import { beforeEach, expect } from "vitest";

import { DEFAULT_ENGINE, ENGINE_NAMES } from "../../server/config/settings.js";
import { needs } from "../harness/platform.js";
import { crashTest, type Scene } from "../harness/process/crash-story.js";
import { smallDisks, type SmallDisk } from "../harness/process/small-disks.js";

beforeEach(() => needs("linux"));

/** Fills one node's disk for a while. The node must report it, give up leadership, and recover when space is freed. */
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
  await load.progress(400);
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
  await load.progress(100);
  other.signal("SIGCONT");
  expect(cluster.running(victim).pid).toBe(pid);
}

// Each way of filling a disk gets its own test.
for (const [i, disk] of smallDisks().entries()) {
  // Only the storage sees how a disk reports that it is full, so one kind is enough for the other engine.
  const engines = i === 0 ? ENGINE_NAMES : [DEFAULT_ENGINE];
  const options = { engines, settings: { maxRaftState: 20_000 }, starterFor: disk.starterFor };
  crashTest(`a full disk, by ${disk.name}: of the leader, of a follower`, options, async (scene) => {
    await fillFor(scene, disk, "leader");
    await fillFor(scene, disk, "follower");
  });
}
