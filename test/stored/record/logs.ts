// Records logs of random commands. A log holds commands, so code that decides one of them differently changes all that
// follows. The commands come from the current code's client, because a Clerk cannot send all kinds.

import { join } from "node:path";

import { expect } from "vitest";

import { INCREMENT_STEP, OpKind } from "../../../kvraft/commands.js";
import type { Clerk } from "../../../kvraft/index.js";
import { SeededRandom, type Random } from "../../../runtime/index.js";
import type { EngineName } from "../../../server/config/settings.js";
import { RepairKind, ShardKind } from "../../../shards/protocol.js";
import { RELEASES } from "../../../tools/launcher/index.js";
import { pick, randomText } from "../../harness/contents.js";
import { scratch } from "../../harness/process/nodes.js";
import { SEED } from "../../harness/runner/depth.js";
import { until } from "../../harness/waiting.js";
import { firstVersionOf } from "../first-versions.js";
import { writeFiles, type Answers, type Image } from "../fixture.js";
import { FOLDER, MAX_COMPACTED, RandomCommands, TTL_MS } from "../random-commands.js";
import { ETCD_RANGE, kindsInLog, servedShards, submitAll } from "../raw-commands.js";
import { LIMIT, plain, readView, untilGone, WAIT_MS } from "../view.js";
import { imageOf, OldCluster, type Writer } from "./old-cluster.js";
import { moveFolder, startSharded } from "./shards.js";

const COMMANDS = 1500;
const WHOLE_LOG = { maxRaftState: -1 };
/** The random commands run into each of these. */
const LIMITS = { maxKeys: 18, maxValueBytes: 16_384, maxStateBytes: 40_000 };

const randomOf = ({ release }: Writer): Random => new SeededRandom(SEED + RELEASES.indexOf(release));

async function readFolder(clerk: Clerk, { keys }: RandomCommands): Promise<Answers["views"]> {
  // The history is read up to the last revision, which must thus have changed the folder.
  await clerk.delete(`${FOLDER}lasting`, LIMIT);
  const { revision } = await clerk.list(FOLDER, LIMIT);
  const scope = { prefix: FOLDER, keys, revisions: { first: MAX_COMPACTED + 1, last: revision } };
  return [{ group: "kv", scope, view: await readView(clerk, scope) }];
}

/** Checks that the log of some cluster holds each of these kinds. */
async function expectKinds({ clusters }: Image, kinds: Record<string, number>): Promise<void> {
  const logs = clusters.map(([node]) => join(writeFiles(node!.files, scratch()), "node-1/kv"));
  const logged = new Set((await Promise.all(logs.map(kindsInLog))).flat());
  expect(Object.keys(kinds).filter((name) => !logged.has(kinds[name]!))).toEqual([]);
}

/** Makes the leader log its own commands: an expiry, and from cluster version 2 on a checkpoint of the lease clock. */
async function awaitLeadersCommands(cluster: OldCluster, clerk: Clerk, clusterVersion: number): Promise<void> {
  await clerk.put(`${FOLDER}lasting`, "", { ...LIMIT, ttlMs: TTL_MS });
  await clerk.put(`${FOLDER}brief`, "", { ...LIMIT, ttlMs: 100 });
  await untilGone(clerk, `${FOLDER}brief`);
  if (clusterVersion < 2) return;
  const lastIndex = (): number => cluster.running.get(1)!.status().groups["kv"]!.lastIndex;
  const before = lastIndex();
  await until(WAIT_MS, "the leader logs a checkpoint", () => lastIndex() > before);
}

/** Returns an image of the log, and one of the release's snapshot of it. */
export async function recordRandomLog(writer: Writer, engine: EngineName): Promise<Image[]> {
  const { clusterVersion, dataFormat } = writer.release;
  if (dataFormat === 1) return recordFirstLog(writer, engine);
  const cluster = await OldCluster.start(writer, 1, { engine, ...WHOLE_LOG, ...LIMITS });
  const { clerk } = cluster.connect();
  await awaitLeadersCommands(cluster, clerk, clusterVersion);
  const commands = new RandomCommands(randomOf(writer));
  const ops = Array.from({ length: COMMANDS }, () => commands.next(clusterVersion, "alone"));
  // A large transaction is no kind of its own, so the check of the log's kinds would not miss it.
  if (clusterVersion >= 6) expect(ops.map(firstVersionOf)).toContain(6);
  await submitAll(cluster.target, ops);

  const views = await readFolder(clerk, commands);
  const etcdRange = clusterVersion < 2 ? undefined : plain(await submitAll(cluster.target, [ETCD_RANGE]));
  const log = imageOf("log", [cluster], { views, etcdRange });
  await cluster.takeSnapshots("kv", [1]);

  // A release that does not export its kinds is the newest, and has those of this code.
  const { OpKind: known = OpKind } = writer.load("./dist/kvraft/index.js") as { OpKind?: typeof OpKind };
  // Only the first release logs reads.
  const { read: _, ...kinds } = known;
  await expectKinds(log, { ...kinds, ...(clusterVersion >= 5 && { INCREMENT_STEP }) });
  return [log, imageOf("snapshot", [cluster], log.answers)];
}

/** Only its own client speaks the protocol of the first release. */
async function recordFirstLog(writer: Writer, engine: EngineName): Promise<Image[]> {
  const cluster = await OldCluster.start(writer, 1, { engine, ...WHOLE_LOG });
  const { clerk } = cluster.connect();
  const random = randomOf(writer);
  const { keys } = new RandomCommands(random);
  const calls = [
    (key: string) => clerk.put(key, randomText(random), LIMIT),
    (key: string) => clerk.append(key, randomText(random), LIMIT),
    (key: string) => clerk.putIf(key, randomText(random), random.int(0, 1), LIMIT),
    (key: string) => clerk.delete(key, LIMIT),
    (key: string) => clerk.get(key, LIMIT),
  ];
  await Promise.all(Array.from({ length: COMMANDS }, () => pick(random, calls)(pick(random, keys))));

  const scope = { prefix: FOLDER, keys };
  const answers = { views: [{ group: "kv", scope, view: await readView(clerk, scope) }] };
  const log = imageOf("log", [cluster], answers);
  await cluster.takeSnapshots("kv", [1]);
  return [log, imageOf("snapshot", [cluster], answers)];
}

/** Records the logs of a shard that moves three times between random commands. */
export async function recordRandomMoves(writer: Writer, engine: EngineName): Promise<Image[]> {
  const { clusterVersion } = writer.release;
  const { east, west, client } = await startSharded(writer, { engine, ...WHOLE_LOG });
  const commands = new RandomCommands(randomOf(writer));
  for (const group of ["east", "west", "east"]) {
    await moveFolder(client, FOLDER, group);
    const ops = Array.from({ length: COMMANDS / 5 }, () => commands.next(clusterVersion, "shard"));
    await submitAll(east.target, ops);
  }
  if (clusterVersion >= 3) {
    // A cancelled move leaves these commands in its owner's log.
    const shard = (await servedShards(west.target))[0]!;
    await submitAll(west.target, [
      [ShardKind.freeze, ...shard],
      [ShardKind.resume, ...shard],
    ]);
  }
  const image = imageOf("logs", [east, west], { views: await readFolder(client.clerk, commands) });

  const { routed, createMap, enroll, freeze, install, drop, activate, resume } = ShardKind;
  const always = { routed, createMap, enroll, freeze, install, drop };
  await expectKinds(image, {
    ...always,
    ...(clusterVersion >= 3 && { activate, resume }),
    ...(clusterVersion >= 4 && { digest: RepairKind.digest }),
  });
  return [image];
}
