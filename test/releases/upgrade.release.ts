import { describe, expect, test } from "vitest";

import type { EngineName } from "../../server/config/settings.js";
import { Exit } from "../../tools/cli/outside.js";
import { COMPATIBLE_RELEASES, type Release } from "../../tools/launcher/index.js";
import { byDepth } from "../harness/runner/depth.js";
import { until, within } from "../harness/waiting.js";
import { Build, current, FORMAT_2, isBehind, LATEST, OTHER_PROTOCOL, toMixWith } from "./build.js";
import {
  awaitClusterVersion,
  codeOf,
  FEW_NODES,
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
async function startUnderLoad(release: Release, engine: EngineName, hasSecret: boolean, size = 3) {
  const old = Build.of(release);
  const cluster = await MixedCluster.create({ engine, ...(hasSecret && { secret: SECRET }) }, size);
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
  return { cluster, admin, workload, replaceNode };
}

const { version } = readManifest(current.directory);

const MIXED = toMixWith(COMPATIBLE_RELEASES);
const BEHIND = COMPATIBLE_RELEASES.filter(isBehind);

/** Releases take turns in their engines, so that both engines are tested without running each release on both. */
function enginesOf(release: Release): readonly [EngineName, EngineName] {
  return COMPATIBLE_RELEASES.indexOf(release) % 2 === 0 ? ["raft", "paxos"] : ["paxos", "raft"];
}

function caseOf(release: Release, engine: EngineName, hasSecret: boolean) {
  return [release.name, engine, hasSecret ? "with a restricted user" : "without a secret", release, hasSecret] as const;
}

// Each release meets both engines, with and without users, across this test and the next.
test.each(MIXED.map((release) => caseOf(release, enginesOf(release)[0], release !== FORMAT_2)))(
  "a rolling upgrade from %s goes unnoticed by old clients (%s, %s)",
  async (_, engine, __, release, hasSecret) => {
    const { cluster, admin, workload, replaceNode } = await startUnderLoad(release, engine, hasSecret);
    const sample = await writeSample(admin.clerk, "sample/", Build.of(release));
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
  },
);

test.each(MIXED.map((release) => caseOf(release, enginesOf(release)[1], release === FORMAT_2)))(
  "while the cluster version is held back, a rollback to %s is a restart (%s, %s)",
  async (_, engine, __, release, hasSecret) => {
    const { cluster, admin, workload, replaceNode } = await startUnderLoad(release, engine, hasSecret);
    const { clusterVersion } = release;
    for (const id of cluster.ids) await replaceNode(id, current, "--max-cluster-version", String(clusterVersion));

    // The release must read both the snapshots and the log entries that the current build and its client write.
    const { clerk } = cluster.clientOf(current);
    const writer = clusterVersion >= 2 ? current : undefined;
    const inSnapshot = await writeSample(clerk, "snapshot/", writer, clusterVersion);
    await takeSnapshots(admin, cluster.ids);
    const samples = [inSnapshot, await writeSample(clerk, "log/", writer, clusterVersion)];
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

test.each(
  toMixWith(BEHIND).flatMap((release) => [
    [release.name, enginesOf(release)[0], "log", release] as const,
    [release.name, enginesOf(release)[1], "snapshot", release] as const,
  ]),
)(
  "after the cluster version has risen, a node of %s stops and says why (%s, %s)",
  async (_, engine, source, release) => {
    const cluster = await MixedCluster.create({ engine }, FEW_NODES);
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
    expect(await client.transferLeadership(1)).toBe(1);
    expect(await client.clerk.get("key", LIMIT)).toBe("old, new");
  },
);

/** If the latest release has the current cluster version, only an earlier one holds that version back. */
const RECENT = [...new Set([BEHIND.at(-1)!, LATEST])].map(
  (release) => [release === LATEST ? "the latest release" : release.name, release] as const,
);

test.each([...RECENT, [BEHIND.at(-1)!.name, BEHIND.at(-1)!] as const])(
  "a new cluster with one node of %s has that release's cluster version until the node is upgraded",
  async (_, release) => {
    const cluster = await MixedCluster.create({});
    cluster.scripts.set(1, current.script).set(2, current.script).set(3, Build.of(release).script);
    await Promise.all(cluster.ids.map((id) => cluster.start(id)));
    await cluster.leader();
    const client = cluster.clientOf(current);
    for (const id of cluster.ids) {
      await client.clerk.append("key", String(id), LIMIT);
      await makeLeader(client, id);
    }
    await awaitClusterVersion(client, release.clusterVersion);
    const { stdout, stderr } = await current.run("status", "--config", cluster.configOf(1));
    const note = `node 3 holds the cluster version at ${release.clusterVersion}, because of its release ${release.version}`;
    expect((stdout + stderr).includes(note), stdout + stderr).toBe(isBehind(release));

    await cluster.restartWith(3, current);
    await awaitClusterVersion(client);
    expect(await client.clerk.get("key", LIMIT)).toBe("123");
  },
);

test.each(RECENT)(
  "a node that has caught up from a snapshot of %s compares with it, and can be rolled back",
  async (_, release) => {
    const cluster = await MixedCluster.create({});
    const released = Build.of(release);
    await cluster.startWith(released);
    const client = cluster.clientOf(current);
    await awaitClusterVersion(client, release.clusterVersion);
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
    for (const build of [released, current]) {
      await cluster.restartWith(3, build);
      await until(WAIT_MS, "node 3 is back", async () => (await third()).isCaughtUp);
    }
    expect((await client.verify()).isIntact).toBe(true);
    expect((await third()).comparison).toMatchObject({ isCopy: true, verdict: "agrees" });
  },
);

describe("the check fails", () => {
  test("if the upgraded node refuses the release's protocol", async () => {
    // Copying a build blocks this process, so it must not happen while the workload has a lock to renew.
    const damaged = current.damaged(OTHER_PROTOCOL);
    const { replaceNode } = await startUnderLoad(LATEST, "raft", false);
    await expect(replaceNode(1, damaged)).rejects.toThrow("node 1 cannot join");
  });

  test("if a write is lost", async () => {
    const { admin, workload } = await startUnderLoad(LATEST, "raft", false, byDepth(1, 3));
    await admin.clerk.delete("load/000000", LIMIT);
    await expect(workload.finish()).rejects.toThrow("the store holds every acknowledged write");
  });

  test("if the watcher sees a write twice", async () => {
    const { admin, workload } = await startUnderLoad(LATEST, "raft", false, byDepth(1, 3));
    await admin.clerk.put("load/000000", "value", LIMIT);
    await expect(workload.progress()).rejects.toThrow("the watcher sees each write once");
  });

  test("if the lock is lost", async () => {
    const { admin, workload } = await startUnderLoad(LATEST, "raft", false, byDepth(1, 3));
    await admin.clerk.deleteRange("locks/", LIMIT);
    await expect(workload.progress()).rejects.toThrow("the lock was lost");
  });
});
