// @module-tag slow

import { closeSync, openSync, readdirSync, readFileSync, readSync, writeSync } from "node:fs";
import { join } from "node:path";

import { expect } from "vitest";

import { DEFAULT_ENGINE } from "../../server/config/settings.js";
import type { NodeStatus } from "../../server/index.js";
import { CLUSTER_VERSION } from "../../service/internal.js";
import { until } from "../../tools/launcher/index.js";
import { crashTest, type Scene } from "../harness/process/crash-story.js";
import { FEW_HEARTBEATS } from "../harness/process/process-cluster.js";

const REPAIR_MS = 30_000;

/** Each kind of file, with its folder, the start of its name, and a byte that is in use. */
const FILES = [
  ["kv", "wal-", 80],
  ["kv", "snapshot-", 60],
  ["", "node.json", 100],
] as const;
type File = (typeof FILES)[number];

const folderOf = ({ cluster }: Scene, id: number, [folder]: File): string => join(cluster.dataOf(id), folder);

const keptIn = (folder: string): string[] => readdirSync(folder).filter((name) => name.startsWith("damaged-"));

function flipBit(folder: string, [, start, position]: File): void {
  const names = readdirSync(folder).filter((name) => name.startsWith(start) && !name.endsWith(".tmp"));
  const fd = openSync(join(folder, names.toSorted().at(-1)!), "r+");
  const byte = Buffer.alloc(1);
  expect(readSync(fd, byte, 0, 1, position)).toBe(1);
  byte[0]! ^= 1;
  writeSync(fd, byte, 0, 1, position);
  closeSync(fd);
}

async function untilStatus({ cluster }: Scene, id: number, what: string, isSo: (status: NodeStatus) => boolean) {
  await using client = cluster.connect([id]);
  await until(REPAIR_MS, `node ${id} ${what}`, async () => {
    const status = (await client.status({ timeoutMs: 1000 })).find((each) => each.id === id)?.status;
    return status ? isSo(status) : false;
  });
}

/** Leaves the node with a snapshot on disk, and with records behind it. */
async function prepare(scene: Scene, id: number): Promise<void> {
  await using client = scene.cluster.connect();
  await scene.load.progress();
  await client.snapshot(id);
  await scene.cluster.until(id, "has saved its snapshot", ({ disk }) => disk?.isSavingSnapshot === false);
  await scene.load.progress();
}

async function whileRunning(scene: Scene, id: number): Promise<void> {
  // The node would overwrite damage in node.json unseen: when it records the cluster's version or identity, or a new
  // segment.
  const [segment, snapshot, identity] = FILES;
  await until(REPAIR_MS, "node.json is complete", () => {
    const stored = JSON.parse(readFileSync(join(folderOf(scene, id, identity), "node.json"), "utf8"));
    return stored.clusterIdentity !== undefined && stored.clusterVersion === CLUSTER_VERSION;
  });
  await prepare(scene, id);
  await using client = scene.cluster.connect();
  for (const files of [[identity], [segment, snapshot]]) {
    for (const file of files) flipBit(folderOf(scene, id, file), file);
    // A scrub runs every ten minutes by itself, and at once for this command.
    await client.verify();
  }
  await untilStatus(scene, id, "has replaced its files", ({ damageFound, groups }) => {
    const { damagedFiles, damagedFilesFound } = groups["kv"]!.disk!;
    return damageFound === 1 && damagedFilesFound === 2 && damagedFiles === 0;
  });
  for (const file of FILES) expect(keptIn(folderOf(scene, id, file)).join()).toContain(file[1]);
  await scene.cluster.kill(id);
  await scene.cluster.start(id);
  await untilStatus(scene, id, "starts from its new files", (status) => status.isAdmitted && status.damageFound === 0);
}

async function whileStopped(scene: Scene, id: number, file: File): Promise<void> {
  const folder = folderOf(scene, id, file);
  await prepare(scene, id);
  await scene.cluster.kill(id);
  const kept = keptIn(folder).length;
  flipBit(folder, file);
  await scene.cluster.start(id);
  await untilStatus(scene, id, "votes again", (status) => status.isAdmitted && status.damageFound === 1);
  expect(keptIn(folder).length).toBeGreaterThan(kept);
}

// Each node is damaged in turn, so in the end all copies stem from repairs. The simulator does the same with Paxos.
crashTest(
  "a flipped bit in each kind of file, of a running node and of a stopped one",
  { engines: [DEFAULT_ENGINE], limitMs: 200_000, settings: { ...FEW_HEARTBEATS, replaceLostData: true } },
  async (scene) => {
    await whileRunning(scene, (await scene.cluster.leader()).id);
    for (const [i, file] of FILES.entries()) await whileStopped(scene, i + 1, file);
  },
);
