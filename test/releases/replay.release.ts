// A log holds commands, so code that decides one of them differently changes all that follows. Each release writes a
// random log on the oldest Node, and the current code must replay it to the same state on that Node and on this one.
//
// The comparison exempts no command. These differences are deliberate:
// - On Node 25.4 or later, 0.3.0 to 0.5.0 damaged long non-ASCII text, and a replay does not. So these releases get
//   such text only on an earlier Node.
// - Keys of format 1 gain `created` and `modified`, so only their values and versions, and the revision, are compared.
// - A rise of the cluster version changes the order of keys and what reads report. So the replay holds the version,
//   and data.release.ts lets it rise.
// - Time has passed since a key got its TTL, so `remainingMs` is not compared.
import { cpSync } from "node:fs";
import { join } from "node:path";
import { isDeepStrictEqual } from "node:util";

import { describe, expect, test } from "vitest";

import { minClusterVersion } from "../../kvraft/command-table.js";
import { INCREMENT_STEP } from "../../kvraft/commands.js";
import { RangeFlag, StepKind } from "../../kvraft/etcd-commands.js";
import { OpKind } from "../../kvraft/index.js";
import { SeededRandom } from "../../runtime/index.js";
import { ENGINE_NAMES, type EngineName } from "../../server/config/settings.js";
import type { KvClient } from "../../server/index.js";
import { RepairKind, ShardKind } from "../../shards/protocol.js";
import { COMPATIBLE_RELEASES, RELEASES, type Release } from "../../tools/launcher/index.js";
import { scratch } from "../harness/process/nodes.js";
import { byDepth, SEED } from "../harness/runner/depth.js";
import { until } from "../harness/waiting.js";
import { Build, current, FORMAT_1, LATEST, SINCE_0_2, toMixWith } from "./build.js";
import { awaitClusterVersion, LIMIT, MixedCluster, SECRET, statuses, WAIT_MS } from "./cluster.js";
import { contentsFor, OLDEST_NODE } from "./contents.js";
import { kindsInLog, servedShards, submitAll } from "./logs.js";
import { FOLDER, MAX_COMPACTED, RandomCommands, TTL_MS } from "./random-commands.js";
import { history } from "./sample.js";
import { moveFolder, ShardedStore } from "./sharded-store.js";

const COMMANDS = byDepth(1000, 3000);
const SETTINGS = { secret: SECRET, maxRaftState: -1, timeout: 200, learningInterval: 50 };
/** The random commands run into each of these. */
const LIMITS = { maxKeys: 18, maxValueBytes: 16_384, maxStateBytes: 40_000 };

/** Plain data, by names that say where a difference lies. */
type State = Record<string, unknown>;

/** The stopped nodes of a release, and the last state that they served. */
interface Written {
  readonly release: Release;
  readonly clusters: readonly MixedCluster[];
  readonly state: State;
  readonly read: () => Promise<State>;
}

function commandsFor(release: Release) {
  const random = new SeededRandom(SEED + RELEASES.indexOf(release));
  const contents = contentsFor(random, [release], OLDEST_NODE);
  return { random, contents, commands: new RandomCommands(random, contents) };
}

async function startOnOldestNode(release: Release, settings: object): Promise<MixedCluster> {
  const cluster = await MixedCluster.create({ ...SETTINGS, ...settings }, 1);
  cluster.execPath = OLDEST_NODE;
  await cluster.startWith(Build.of(release));
  return cluster;
}

/** Makes the leader log its own commands: an expiry, and from cluster version 2 on a checkpoint of the lease clock. */
async function awaitLeadersCommands(client: KvClient, { clusterVersion }: Release): Promise<void> {
  const { clerk } = client;
  await clerk.put(`${FOLDER}lasting`, "", { ...LIMIT, ttlMs: TTL_MS });
  await clerk.put(`${FOLDER}brief`, "", { ...LIMIT, ttlMs: 100 });
  await until(WAIT_MS, "a key expires", async () => (await clerk.entry(`${FOLDER}brief`, LIMIT)) === null);
  if (clusterVersion < 2) return;
  const lastIndex = async () => (await statuses(client))[0]!.groups["kv"]!.lastIndex;
  const before = await lastIndex();
  await until(WAIT_MS, "the leader logs a checkpoint", async () => (await lastIndex()) > before);
}

/** The history shows a wrong decision even if later commands have overwritten its effect. */
async function readFolder(cluster: MixedCluster): Promise<State> {
  await using client = cluster.connect();
  const { clerk } = client;
  const { revision, entries } = await clerk.list(FOLDER, LIMIT);
  const state: State = {};
  for (const event of await history(clerk, FOLDER, MAX_COMPACTED + 1, revision)) {
    state[`revision ${event.revision}`] = event.changes;
  }
  // The time left differs with each reading.
  for (const { key } of entries) state[key] = { ...(await clerk.entry(key, LIMIT)), remainingMs: undefined };
  return { ...state, "the last revision": revision, "the list": entries };
}

async function writeLog(release: Release, engine: EngineName): Promise<Written> {
  const { clusterVersion } = release;
  const cluster = await startOnOldestNode(release, { engine, ...LIMITS });
  const { commands } = commandsFor(release);
  await using client = cluster.connect();
  await awaitClusterVersion(client, clusterVersion);
  await awaitLeadersCommands(client, release);
  const ops = Array.from({ length: COMMANDS }, () => commands.next(clusterVersion, "alone"));
  // A large transaction is no kind of its own, so the check of the log's kinds would not miss it.
  if (clusterVersion >= 6) expect(ops.map(minClusterVersion)).toContain(6);
  await submitAll(cluster, ops);
  await client.close();

  const read = async (): Promise<State> => {
    const state = await readFolder(cluster);
    if (clusterVersion < 2) return state;
    const range = [StepKind.range, "\0", "\0", 0, 0, 0, 0, RangeFlag.keysOnly, 0, 0, 0, 0] as const;
    return { ...state, "etcd's metadata": await submitAll(cluster, [[OpKind.etcdTxn, [], [range], []]]) };
  };
  const state = await read();
  await cluster.crash();
  return { release, clusters: [cluster], state, read };
}

async function expectReplay({ release, clusters, state, read }: Written, build = current): Promise<void> {
  const copy = (from: string, to: string): string => {
    cpSync(from, to, { recursive: true, filter: (path) => !path.endsWith(".sock") });
    return to;
  };
  const originals = clusters.map((cluster) => copy(cluster.dataOf(1), scratch()));
  for (const execPath of new Set([OLDEST_NODE, process.execPath])) {
    const restart = async (cluster: MixedCluster, i: number): Promise<void> => {
      cluster.wipe(1);
      copy(originals[i]!, cluster.dataOf(1));
      cluster.execPath = execPath;
      cluster.scripts.set(1, build.script);
      // A rise would change the order of keys, and what reads report.
      await cluster.start(1, "--max-cluster-version", String(Math.max(1, release.clusterVersion)));
    };
    await Promise.all(clusters.map(restart));
    const replayed = await read();
    for (const [name, value] of Object.entries(state)) {
      // Equal values pass, and Node finds that out much faster than vitest.
      if (!isDeepStrictEqual(replayed[name], value)) {
        expect(replayed[name], `${name} differs after a replay on ${execPath}`).toEqual(value);
      }
    }
    await Promise.all(clusters.map((cluster) => cluster.crash()));
  }
}

/** Returns the names of those kinds that no log holds. */
async function missingKinds(clusters: readonly MixedCluster[], kinds: Record<string, number>): Promise<string[]> {
  const logged = new Set((await Promise.all(clusters.map(kindsInLog))).flat());
  return Object.keys(kinds).filter((name) => !logged.has(kinds[name]!));
}

/** The engine does not decide commands, so releases take turns. */
const engineOf = (release: Release): EngineName => ENGINE_NAMES[RELEASES.indexOf(release) % ENGINE_NAMES.length]!;

test.each(COMPATIBLE_RELEASES)("a random log of $name replays to the same state", async (release) => {
  const written = await writeLog(release, engineOf(release));
  const build = Build.of(release);
  const released = build.load(join(build.directory, "dist/kvraft/index.js")) as { OpKind: typeof OpKind };
  // Only the first release logs reads.
  const { read: _, ...kinds } = released.OpKind;
  const steps = release.clusterVersion >= 5 ? { INCREMENT_STEP } : {};
  expect(await missingKinds(written.clusters, { ...kinds, ...steps })).toEqual([]);
  await expectReplay(written);
});

// Only its own client speaks its protocol. It has no lists and no history, but its versions derive from its revision.
test(`a random log of ${FORMAT_1.name} replays to the same state`, async () => {
  const cluster = await startOnOldestNode(FORMAT_1, {});
  const { random, contents, commands } = commandsFor(FORMAT_1);
  const { keys } = commands;
  const old = cluster.clientOf(Build.of(FORMAT_1));
  const calls = [
    (key: string) => old.clerk.put(key, contents.text(), LIMIT),
    (key: string) => old.clerk.append(key, contents.text(), LIMIT),
    (key: string) => old.clerk.putIf(key, contents.text(), random.int(0, 1), LIMIT),
    (key: string) => old.clerk.delete(key, LIMIT),
    (key: string) => old.clerk.get(key, LIMIT),
  ];
  const anyCall = () => calls[random.int(0, calls.length - 1)]!(keys[random.int(0, keys.length - 1)]!);
  await Promise.all(Array.from({ length: COMMANDS }, anyCall));

  const readWith = async (client: KvClient): Promise<State> => {
    const state: State = {};
    for (const key of keys) state[key] = await client.clerk.read(key, LIMIT);
    const { store, snapshotIndex } = (await statuses(client))[0]!.groups["kv"]!;
    expect(snapshotIndex).toBe(0);
    expect(store!.revision).toBeGreaterThan(0);
    await client.close();
    return { ...state, "the last revision": store!.revision };
  };
  const state = await readWith(old);
  await cluster.crash();
  await expectReplay({
    release: FORMAT_1,
    clusters: [cluster],
    state,
    read: () => readWith(cluster.clientOf(current)),
  });
});

test.each(toMixWith(SINCE_0_2))(
  "the random logs of a moving shard of $name replay to the same state",
  async (release) => {
    const { clusterVersion } = release;
    const store = await ShardedStore.create(engineOf(release), 1, SETTINGS);
    const clusters = [store.east, store.west];
    for (const cluster of clusters) cluster.execPath = OLDEST_NODE;
    const client = await store.init(Build.of(release));
    const { commands } = commandsFor(release);
    for (const group of ["east", "west", "east"]) {
      await moveFolder(client, FOLDER, group);
      await submitAll(
        store.east,
        Array.from({ length: COMMANDS / 5 }, () => commands.next(clusterVersion, "shard")),
      );
    }
    await client.close();
    if (clusterVersion >= 3) {
      // A cancelled move leaves these commands in its owner's log.
      const shard = (await servedShards(store.west))[0]!;
      await submitAll(store.west, [
        [ShardKind.freeze, ...shard],
        [ShardKind.resume, ...shard],
      ]);
    }
    const read = async () => ({ ...(await readFolder(store.east)), "the other group": await servedShards(store.west) });
    const state = await read();
    await store.crash();

    const { routed, createMap, enroll, freeze, install, drop, activate, resume } = ShardKind;
    const kinds = {
      routed,
      createMap,
      enroll,
      freeze,
      install,
      drop,
      ...(clusterVersion >= 3 && { activate, resume }),
      ...(clusterVersion >= 4 && { digest: RepairKind.digest }),
    };
    expect(await missingKinds(clusters, kinds)).toEqual([]);
    await expectReplay({ release, clusters, state, read });
  },
);

describe("the check fails", () => {
  test("if long text loses its end", async () => {
    const from = "asPageBytes(target).utf8Write(text, 0)";
    const damaged = current.damaged({ files: /^bundle.*\.c?js$/, from, to: from.replace("text", "text.slice(0, -1)") });
    await expect(expectReplay(await writeLog(LATEST, "raft"), damaged)).rejects.toThrow("differs after a replay");
  });
});
