import { describe, expect, test } from "vitest";

import type { EngineName } from "../../server/config/settings.js";
import { byDepth } from "../harness/runner/depth.js";
import { testVariants } from "../harness/runner/variants.js";
import { until } from "../harness/waiting.js";
import { useSample, writeSample } from "../stored/sample.js";
import { expectView, readView } from "../stored/view.js";
import { current, latest, OTHER_PROTOCOL, type Build } from "./build.js";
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
import { Workload, WORKLOAD_PREFIXES } from "./workload.js";

/** Starts a cluster of the latest release, and a workload on that release's client. */
async function startUnderLoad(engine: EngineName, hasSecret: boolean, size = 3) {
  const cluster = await MixedCluster.create({ engine, ...(hasSecret && { secret: SECRET }) }, size);
  await cluster.startWith(latest);
  const admin = cluster.clientOf(latest);
  const rights = { read: WORKLOAD_PREFIXES, write: WORKLOAD_PREFIXES };
  const user = cluster.clientOf(latest, hasSecret ? { secret: (await admin.users.set("app", rights, LIMIT))! } : {});
  const workload = await Workload.start(user);
  await workload.progress();

  /** Restarts one node from another build as an operator would, then lets it lead and follow. */
  async function replaceNode(id: number, build: Build): Promise<void> {
    await cluster.awaitStatus(current, "--can-stop", String(id));
    await cluster.terminate(id);
    await workload.progress();
    // The others compact their logs, so the node has to install a snapshot that another build may have taken.
    await takeSnapshots(admin, cluster.others(id));
    cluster.scripts.set(id, build.script);
    const node = await cluster.start(id);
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

testVariants([
  { engine: "raft", hasSecret: true },
  { engine: "paxos", hasSecret: false },
] as const)(
  "a rolling upgrade goes unnoticed by old clients ($engine, users: $hasSecret)",
  async ({ engine, hasSecret }) => {
    const { cluster, admin, workload, replaceNode } = await startUnderLoad(engine, hasSecret);
    const sample = await writeSample(admin.clerk, "sample/", latest.library);
    const view = await readView(admin.clerk, sample);
    for (const id of cluster.ids) {
      await replaceNode(id, current);
      await expectView(admin.clerk, sample, view);
    }
    await awaitClusterVersion(admin);
    expect(await statuses(admin)).toMatchObject(cluster.ids.map(() => ({ release: version })));
    await workload.progress();
    await useSample(admin.clerk, sample);
    await workload.finish();
  },
);

testVariants([
  { engine: "raft", hasSecret: false },
  { engine: "paxos", hasSecret: true },
] as const)("a rollback is a rolling restart ($engine, users: $hasSecret)", async ({ engine, hasSecret }) => {
  const { cluster, admin, workload, replaceNode } = await startUnderLoad(engine, hasSecret);
  for (const id of cluster.ids) await replaceNode(id, current);

  // The release must read both the snapshots and the log entries that the current build and its client write.
  const { clerk } = cluster.clientOf(current);
  const inSnapshot = await writeSample(clerk, "snapshot/", current.library);
  await takeSnapshots(admin, cluster.ids);
  const samples = [inSnapshot, await writeSample(clerk, "log/", current.library)];
  const views = await Promise.all(samples.map((sample) => readView(admin.clerk, sample)));

  for (const id of cluster.ids) await replaceNode(id, latest);
  for (const [i, sample] of samples.entries()) {
    await expectView(admin.clerk, sample, views[i]!);
    await useSample(admin.clerk, sample);
  }
  await workload.finish();
});

test("a new cluster begins with one node of the latest release", async () => {
  const cluster = await MixedCluster.create({});
  cluster.scripts.set(1, current.script).set(2, current.script).set(3, latest.script);
  await cluster.startAll();
  const client = cluster.clientOf(current);
  for (const id of cluster.ids) {
    await client.clerk.append("key", String(id), LIMIT);
    await makeLeader(client, id);
  }
  await awaitClusterVersion(client);

  await cluster.restartWith(3, current);
  expect(await client.clerk.get("key", LIMIT)).toBe("123");
});

test("a node that has caught up from a snapshot of the latest release compares with it, and can be rolled back", async () => {
  const cluster = await MixedCluster.create({});
  await cluster.startWith(latest);
  const client = cluster.clientOf(current);
  await awaitClusterVersion(client);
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
  for (const build of [latest, current]) {
    await cluster.restartWith(3, build);
    await until(WAIT_MS, "node 3 is back", async () => (await third()).isCaughtUp);
  }
  expect((await client.verify()).isIntact).toBe(true);
  expect((await third()).comparison).toMatchObject({ isCopy: true, verdict: "agrees" });
});

describe("the check fails", () => {
  test("if the upgraded node refuses the release's protocol", async () => {
    // Copying a build blocks this process, so it must not happen while the workload has a lock to renew.
    const damaged = current.damaged(OTHER_PROTOCOL);
    const { replaceNode } = await startUnderLoad("raft", false);
    await expect(replaceNode(1, damaged)).rejects.toThrow("node 1 cannot join");
  });

  test("if a write is lost", async () => {
    const { admin, workload } = await startUnderLoad("raft", false, byDepth(1, 3));
    await admin.clerk.delete("load/000000", LIMIT);
    await expect(workload.finish()).rejects.toThrow("the store holds every acknowledged write");
  });

  test("if the watcher sees a write twice", async () => {
    const { admin, workload } = await startUnderLoad("raft", false, byDepth(1, 3));
    await admin.clerk.put("load/000000", "value", LIMIT);
    await expect(workload.progress()).rejects.toThrow("the watcher sees each write once");
  });

  test("if the lock is lost", async () => {
    const { admin, workload } = await startUnderLoad("raft", false, byDepth(1, 3));
    await admin.clerk.deleteRange("locks/", LIMIT);
    await expect(workload.progress()).rejects.toThrow("the lock was lost");
  });
});
