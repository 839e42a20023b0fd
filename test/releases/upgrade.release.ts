import { dirname, join } from "node:path";

import { describe, expect, test } from "vitest";

import type { EngineName } from "../../server/config/settings.js";
import type { KvClient } from "../../server/index.js";
import { Exit } from "../../tools/cli/outside.js";
import { until, within, type Release } from "../../tools/launcher/index.js";
import { scratch } from "../harness/process/nodes.js";
import { Build, current, FORMAT_2, LATEST, OTHER_PROTOCOL, RELEASE_0_2, RELEASE_0_3 } from "./build.js";
import {
  awaitClusterVersion,
  codeOf,
  LIMIT,
  makeLeader,
  MixedCluster,
  SECRET,
  statuses,
  takeSnapshots,
  WAIT_MS,
} from "./cluster.js";
import { readManifest } from "./directories.js";
import { expectSample, readSample, useSample, writeSample } from "./sample.js";
import { Workload, WORKLOAD_PREFIXES } from "./workload.js";

/** Starts a cluster of a release, and a workload on that release's client. */
async function startUnderLoad(release: Release, engine: EngineName, hasSecret: boolean) {
  const old = Build.of(release);
  const cluster = await MixedCluster.create({ engine, ...(hasSecret && { secret: SECRET }) });
  await cluster.startWith(old);
  const admin = cluster.clientOf(old);
  const rights = { read: WORKLOAD_PREFIXES, write: WORKLOAD_PREFIXES };
  const user = cluster.clientOf(old, hasSecret ? { secret: (await admin.users.set("app", rights, LIMIT))! } : {});
  const workload = await Workload.start(user);
  await workload.progress();

  /** Restarts one node from another build as an operator would, then lets it lead and follow. */
  async function replaceNode(id: number, build: Build, ...flags: readonly string[]): Promise<void> {
    await cluster.awaitStatus(current, "--can-stop", String(id));
    await cluster.terminate(id);
    await workload.progress();
    // The others compact their logs, so the node has to install a snapshot that another build may have taken.
    await takeSnapshots(admin, cluster.others(id));
    cluster.scripts.set(id, build.script);
    const node = await cluster.start(id, ...flags);
    await until(WAIT_MS, `node ${id} is ready`, async () => {
      const refusal = /^.*protocol version.*$/m.exec(node.errors);
      if (refusal !== null) throw new Error(`node ${id} cannot join: ${refusal[0]}`);
      return (await cluster.get(id, "/readyz")).status === 200;
    });
    for (const leader of [id, cluster.others(id).at(-1)!]) {
      await makeLeader(admin, leader);
      await workload.progress();
      if (hasSecret) expect(await codeOf(user.clerk.get("forbidden", LIMIT))).toBe("NOT_PERMITTED");
    }
  }
  return { cluster, admin, user, workload, replaceNode };
}

/** Replaces the cluster with one node at the address of node 1: first a trial, and then a real restore. */
async function expectToFollowRealRestoreOnly(cluster: MixedCluster, old: KvClient): Promise<void> {
  const { clerk } = old;
  const key = `${WORKLOAD_PREFIXES[0]}restored`;
  const file = join(scratch(), "kv.backup");
  await clerk.put(key, "saved", LIMIT);
  expect(await current.run("backup", file, "--config", cluster.configOf(1))).toMatchObject({ exit: 0 });
  await clerk.put(key, "later", LIMIT);
  async function restore(...flags: readonly string[]): Promise<void> {
    await cluster.kill(...cluster.runningIds);
    cluster.wipe(1);
    const place = ["--nodes", cluster.listOf(1), "--data-dir", dirname(cluster.dataOf(1))];
    expect(await current.run("restore", file, ...place, ...flags)).toMatchObject({ exit: 0 });
    await cluster.start(1);
  }

  await restore("--trial");
  const tester = cluster.clientOf(current);
  expect(await tester.clerk.get(key, LIMIT)).toBe("saved");
  // A call that waits for the connection is sent as soon as the handshake ends, so the trial itself must refuse the old client.
  const calls = [clerk.get(key, { timeoutMs: 2000 }), clerk.put(key, "astray", { timeoutMs: 2000 })];
  expect(await Promise.all(calls.map(codeOf))).toEqual(["TIMEOUT", "TIMEOUT"]);
  expect(old.whyNot()).toContain("belongs to a trial restore");
  expect(await tester.clerk.get(key, LIMIT)).toBe("saved");
  await tester.close();

  await restore();
  expect(await clerk.get(key, LIMIT)).toBe("saved");
}

const { version } = readManifest(current.directory);

// Each release meets both engines, with and without users, across this test and the next.
test.each([
  [FORMAT_2.name, "raft", "without a secret", FORMAT_2, false],
  [RELEASE_0_2.name, "paxos", "with a restricted user", RELEASE_0_2, true],
  [RELEASE_0_3.name, "raft", "with a restricted user", RELEASE_0_3, true],
] as const)(
  "a rolling upgrade from %s goes unnoticed by old clients (%s, %s)",
  async (_, engine, __, release, hasSecret) => {
    const { cluster, admin, user, workload, replaceNode } = await startUnderLoad(release, engine, hasSecret);
    const sample = await writeSample(admin.clerk, "sample/");
    const view = await readSample(admin.clerk, sample);
    for (const id of cluster.ids) {
      // One old node is enough to hold the cluster version.
      await awaitClusterVersion(admin, release.clusterVersion);
      await replaceNode(id, current);
      await expectSample(admin.clerk, sample, view);
    }
    await awaitClusterVersion(admin);
    expect(await statuses(admin)).toMatchObject(cluster.ids.map(() => ({ release: version })));
    await until(WAIT_MS, "all nodes have the cluster's identity", async () =>
      (await statuses(admin)).every(({ clusterIdentity }) => typeof clusterIdentity === "string"),
    );
    await workload.progress();
    await useSample(admin.clerk, sample);
    await workload.finish();
    // Clients of 0.1.0 do not tell restored clusters apart, and later ones than 0.2.0 recognize a trial by themselves.
    if (release === RELEASE_0_2) await expectToFollowRealRestoreOnly(cluster, user);
  },
);

test.each([
  [FORMAT_2.name, "paxos", "with a restricted user", FORMAT_2, true],
  [RELEASE_0_2.name, "raft", "without a secret", RELEASE_0_2, false],
  [RELEASE_0_3.name, "paxos", "without a secret", RELEASE_0_3, false],
] as const)(
  "while the cluster version is held back, a rollback to %s is a restart (%s, %s)",
  async (_, engine, __, release, hasSecret) => {
    const { cluster, admin, workload, replaceNode } = await startUnderLoad(release, engine, hasSecret);
    const { clusterVersion } = release;
    for (const id of cluster.ids) await replaceNode(id, current, "--max-cluster-version", String(clusterVersion));

    // The release must read both the snapshots and the log entries that the current build and its client write.
    const { clerk } = cluster.clientOf(current);
    const inSnapshot = await writeSample(clerk, "snapshot/");
    await takeSnapshots(admin, cluster.ids);
    const samples = [inSnapshot, await writeSample(clerk, "log/")];
    const views = await Promise.all(samples.map((sample) => readSample(admin.clerk, sample)));
    expect(await statuses(admin)).toMatchObject(cluster.ids.map(() => ({ clusterVersion })));

    for (const id of cluster.ids) await replaceNode(id, Build.of(release));
    for (const [i, sample] of samples.entries()) {
      await expectSample(admin.clerk, sample, views[i]!);
      await useSample(admin.clerk, sample);
    }
    await workload.finish();
  },
);

test.each([
  [FORMAT_2.name, "raft", "log", FORMAT_2],
  [FORMAT_2.name, "paxos", "snapshot", FORMAT_2],
  [RELEASE_0_2.name, "raft", "snapshot", RELEASE_0_2],
  [RELEASE_0_2.name, "paxos", "log", RELEASE_0_2],
  [RELEASE_0_3.name, "raft", "log", RELEASE_0_3],
  [RELEASE_0_3.name, "paxos", "snapshot", RELEASE_0_3],
] as const)(
  "after the cluster version has risen, a node of %s stops and says why (%s, %s)",
  async (_, engine, source, release) => {
    const cluster = await MixedCluster.create({ engine });
    await cluster.startWith(Build.of(release));
    await cluster.clientOf(Build.of(release)).clerk.put("key", "old", LIMIT);
    await cluster.crash();
    await cluster.startWith(current);
    const client = cluster.clientOf(current);
    await awaitClusterVersion(client);
    await client.clerk.append("key", ", new", LIMIT);
    if (source === "snapshot") await takeSnapshots(client, cluster.ids);

    await cluster.terminate(1);
    cluster.scripts.set(1, Build.of(release).script);
    const old = cluster.launch(1);
    expect(await within(WAIT_MS, "the old node stops", old.ended)).toBe(Exit.node);
    // An error during the start goes to standard output, and a later one to the log.
    const startError = await old.event((event) => "error" in event).catch(() => ({}));
    expect(JSON.stringify(startError) + old.errors).toContain("run the release that the others run");

    // The attempt has done no harm to the node's data.
    cluster.scripts.set(1, current.script);
    await cluster.start(1);
    await makeLeader(client, 1);
    expect(await client.clerk.get("key", LIMIT)).toBe("old, new");
  },
);

test("a new cluster with one node of the latest release has that release's cluster version until the node is upgraded", async () => {
  const cluster = await MixedCluster.create({});
  cluster.scripts.set(1, current.script).set(2, current.script).set(3, Build.of(LATEST).script);
  await cluster.startAll();
  const client = cluster.clientOf(current);
  for (const id of cluster.ids) {
    await client.clerk.append("key", String(id), LIMIT);
    await makeLeader(client, id);
  }
  await awaitClusterVersion(client, LATEST.clusterVersion);
  const { stdout, stderr } = await current.run("status", "--config", cluster.configOf(1));
  const note = `node 3 holds the cluster version at ${LATEST.clusterVersion}, because of its release ${LATEST.version}`;
  expect(stdout + stderr).toContain(note);

  await cluster.restartWith(3, current);
  await awaitClusterVersion(client, LATEST.clusterVersion + 1);
  expect(await client.clerk.get("key", LIMIT)).toBe("123");
});

test("a node that has caught up from a snapshot of the latest release compares with it, and can be rolled back", async () => {
  const cluster = await MixedCluster.create({});
  const release = Build.of(LATEST);
  await cluster.startWith(release);
  const client = cluster.clientOf(current);
  await awaitClusterVersion(client, LATEST.clusterVersion);
  await cluster.terminate(3);
  await client.clerk.put("missed", "", LIMIT);
  await makeLeader(client, 1);
  await client.clerk.get("missed", LIMIT);
  await makeLeader(client, 2);
  await takeSnapshots(client, [1, 2]);
  // After a restart, a node has no entries from before its snapshot.
  await cluster.kill(1, 2);
  cluster.scripts.set(3, current.script);
  await cluster.startAll();
  const third = async () => (await statuses(client)).find(({ id }) => id === 3)!.groups["kv"]!;
  await until(WAIT_MS, "node 3 has caught up", async () => (await third()).isCaughtUp);

  // The release finds the record of the copy in the directory, and leaves it there.
  for (const build of [release, current]) {
    await cluster.restartWith(3, build);
    await until(WAIT_MS, "node 3 is back", async () => (await third()).isCaughtUp);
  }
  expect((await client.verify()).isIntact).toBe(true);
  expect((await third()).comparison).toMatchObject({ isCopy: true, verdict: "agrees" });
});

describe("the check fails", () => {
  test("if the upgraded node refuses the release's protocol", async () => {
    const { replaceNode } = await startUnderLoad(LATEST, "raft", false);
    await expect(replaceNode(1, current.damaged(OTHER_PROTOCOL))).rejects.toThrow("node 1 cannot join");
  });

  test("if a write is lost", async () => {
    const { admin, workload } = await startUnderLoad(LATEST, "raft", false);
    await admin.clerk.delete("load/000000", LIMIT);
    await expect(workload.finish()).rejects.toThrow("the store holds every acknowledged write");
  });

  test("if the watcher sees a write twice", async () => {
    const { admin, workload } = await startUnderLoad(LATEST, "raft", false);
    await admin.clerk.put("load/000000", "value", LIMIT);
    await expect(workload.progress()).rejects.toThrow("the watcher sees each write once");
  });

  test("if the lock is lost", async () => {
    const { admin, workload } = await startUnderLoad(LATEST, "raft", false);
    await admin.clerk.deleteRange("locks/", LIMIT);
    await expect(workload.progress()).rejects.toThrow("the lock was lost");
  });
});
