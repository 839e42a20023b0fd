import { dirname, join } from "node:path";

import { expect, test } from "vitest";

import type { EngineName } from "../../server/config/settings.js";
import { connect, countKeys, type KvClient } from "../../server/index.js";
import { RELEASES } from "../../tools/launcher/index.js";
import { scratch } from "../harness/process/nodes.js";
import { until } from "../harness/waiting.js";
import {
  Build,
  current,
  FORMAT_2,
  latest,
  OTHER_PROTOCOL,
  RELEASE_0_2,
  RELEASE_0_3,
  RELEASE_0_4,
  RELEASE_0_5,
  RELEASE_0_6,
  RELEASE_0_7,
  RELEASE_0_8,
  RELEASE_0_9,
  RELEASE_0_10,
  RELEASE_0_11,
  RELEASE_0_12,
  RELEASE_0_13,
} from "./build.js";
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
import { expectSample, readSample, useSample, writeSample } from "./sample.js";

/** These calls work from cluster version 3 on, and are refused below it. */
async function checkCallsOfVersion3(client: KvClient): Promise<void> {
  const { clerk } = client;
  const { clusterVersion = 1 } = (await statuses(client))[0]!;
  for (const key of ["ttl/a", "ttl/b"]) await clerk.put(key, "value", LIMIT);
  const touch = () => clerk.touch("ttl/a", 600_000, LIMIT);
  const list = () => clerk.list("ttl/", { ...LIMIT, reverse: true, withTtl: true });
  if (clusterVersion < 3) {
    expect([await codeOf(touch()), await codeOf(list())]).toEqual(["VERSION_TOO_LOW", "VERSION_TOO_LOW"]);
    return;
  }
  await touch();
  expect((await list()).entries).toMatchObject([{ key: "ttl/b" }, { key: "ttl/a", remainingMs: expect.any(Number) }]);
}

/** Each read must see the pending writes before it, and no later one. */
async function checkPopularKey({ clerk }: KvClient): Promise<void> {
  const key = "popular";
  const put = () => clerk.put(key, "a", LIMIT);
  const writes = [put, () => clerk.append(key, "b", LIMIT), () => clerk.delete(key, LIMIT), put];
  const rounds = await Promise.all(
    writes.map((write) => Promise.all([write(), clerk.get(key, LIMIT), clerk.read(key, LIMIT)])),
  );
  expect(rounds.map(([, value]) => value)).toEqual(["a", "ab", "", "a"]);
  expect(rounds.map(([, , read]) => read?.value)).toEqual(["a", "ab", undefined, "a"]);
}

/** The keys fill more than a page. A release's Clerk stands for a program's own. */
async function checkCount(client: KvClient, native: KvClient): Promise<void> {
  const keys = Array.from({ length: 1200 }, (_, i) => `count/${1000 + i}/`.padEnd(1000, "k"));
  await Promise.all(keys.map((key) => client.clerk.put(key, "", LIMIT)));
  for (const { clerk } of "scan" in native.clerk ? [client, native] : [client]) {
    expect(await countKeys(clerk, "count/", LIMIT)).toBe(keys.length);
    expect(await countKeys(clerk, "count/", { ...LIMIT, from: keys[2], before: keys[7] })).toBe(5);
  }
  await client.clerk.deleteRange("count/", LIMIT);
}

/** Uses the library and the command line of one build against the nodes of another. */
async function checkClient(clientBuild: Build, nodeBuild: Build, engine: EngineName): Promise<void> {
  const cluster = await MixedCluster.create({ engine, secret: SECRET }, FEW_NODES);
  await cluster.startWith(nodeBuild);
  const client = cluster.clientOf(clientBuild);
  const native = cluster.clientOf(nodeBuild);
  await client.ready(LIMIT);
  if (nodeBuild === current) await awaitClusterVersion(native);

  const release = RELEASES.find((each) => Build.of(each).directory === nodeBuild.directory);
  const writer = release === FORMAT_2 ? undefined : clientBuild;
  const sample = await writeSample(client.clerk, "sample/", writer, release?.clusterVersion);
  const [older, newer] = clientBuild === current ? [native, client] : [client, native];
  await expectSample(newer.clerk, sample, await readSample(older.clerk, sample));
  await useSample(client.clerk, sample);
  if (clientBuild === current) await checkPopularKey(client);
  if (clientBuild === current) await checkCount(client, native);
  if ("touch" in client.clerk) await checkCallsOfVersion3(client);
  for (const id of cluster.ids) await makeLeader(client, id);
  await takeSnapshots(client, cluster.ids);

  const secret = (await client.users.set("reader", { read: ["sample/"] }, LIMIT))!;
  const reader = cluster.clientOf(clientBuild, { secret }).clerk;
  expect(await reader.get("sample/swapped", LIMIT)).toBe("new");
  expect(await codeOf(reader.put("sample/swapped", "", LIMIT))).toBe("NOT_PERMITTED");

  const flags = ["--config", cluster.configOf(1), "--timeout", String(LIMIT.timeoutMs)];
  expect(await clientBuild.run("put", "key", "value", ...flags)).toMatchObject({ exit: 0 });
  expect(await clientBuild.run("get", "key", ...flags)).toMatchObject({ exit: 0, stdout: "value" });
  await cluster.awaitStatus(clientBuild);
}

// A client does not know the engine, so each release meets one engine in each role.
test.each([
  [FORMAT_2.name, "raft", FORMAT_2],
  [RELEASE_0_2.name, "paxos", RELEASE_0_2],
  [RELEASE_0_3.name, "raft", RELEASE_0_3],
  [RELEASE_0_4.name, "paxos", RELEASE_0_4],
  [RELEASE_0_5.name, "raft", RELEASE_0_5],
  [RELEASE_0_6.name, "paxos", RELEASE_0_6],
  [RELEASE_0_7.name, "raft", RELEASE_0_7],
  [RELEASE_0_8.name, "paxos", RELEASE_0_8],
  [RELEASE_0_9.name, "raft", RELEASE_0_9],
  [RELEASE_0_10.name, "paxos", RELEASE_0_10],
  [RELEASE_0_11.name, "raft", RELEASE_0_11],
  [RELEASE_0_12.name, "paxos", RELEASE_0_12],
  [RELEASE_0_13.name, "raft", RELEASE_0_13],
] as const)("a client of %s works with current nodes (%s)", (_, engine, release) =>
  checkClient(Build.of(release), current, engine),
);

test.each([
  [FORMAT_2.name, "paxos", FORMAT_2],
  [RELEASE_0_2.name, "raft", RELEASE_0_2],
  [RELEASE_0_3.name, "paxos", RELEASE_0_3],
  [RELEASE_0_4.name, "raft", RELEASE_0_4],
  [RELEASE_0_5.name, "paxos", RELEASE_0_5],
  [RELEASE_0_6.name, "raft", RELEASE_0_6],
  [RELEASE_0_7.name, "paxos", RELEASE_0_7],
  [RELEASE_0_8.name, "raft", RELEASE_0_8],
  [RELEASE_0_9.name, "paxos", RELEASE_0_9],
  [RELEASE_0_10.name, "raft", RELEASE_0_10],
  [RELEASE_0_11.name, "paxos", RELEASE_0_11],
  [RELEASE_0_12.name, "raft", RELEASE_0_12],
  [RELEASE_0_13.name, "paxos", RELEASE_0_13],
] as const)("the current client works with nodes of %s (%s)", (_, engine, release) =>
  checkClient(current, Build.of(release), engine),
);

test("the check fails if the nodes refuse the release's protocol", async () => {
  await expect(checkClient(latest, current.damaged(OTHER_PROTOCOL), "raft")).rejects.toThrow("protocol version");
});

test("a client without ids works with a mixed cluster, whichever node leads", async () => {
  const cluster = await MixedCluster.create({ engine: "raft", secret: SECRET });
  // Nodes of this release neither list the members nor forward calls.
  await cluster.startWith(Build.of(FORMAT_2));
  const nodes = cluster.nodes.map(({ host, port }) => `${host}:${port}`);
  await using client = connect(nodes, { secret: SECRET });
  await client.clerk.put("k", "", LIMIT);
  await cluster.restartWith(1, current);
  for (const id of cluster.ids) {
    await makeLeader(client, id);
    await client.clerk.append("k", String(id), LIMIT);
  }
  expect(await client.clerk.get("k", LIMIT)).toBe(cluster.ids.join(""));
});

// Clients of 0.1.0 do not tell restored clusters apart, and later ones than 0.2.0 recognize a trial by themselves.
test("a client of 0.2.0 follows its upgraded cluster through a real restore, but not into a trial", async () => {
  const released = Build.of(RELEASE_0_2);
  const cluster = await MixedCluster.create({ engine: "paxos", secret: SECRET }, FEW_NODES);
  await cluster.startWith(released);
  const admin = cluster.clientOf(released);
  const key = "restored";
  const secret = (await admin.users.set("app", { read: [key], write: [key] }, LIMIT))!;
  const old = cluster.clientOf(released, { secret });
  await old.clerk.put(key, "first", LIMIT);
  await cluster.kill(...cluster.ids);
  await cluster.startWith(current);
  await until(WAIT_MS, "all nodes have the cluster's identity", async () =>
    (await statuses(admin)).every(({ clusterIdentity }) => typeof clusterIdentity === "string"),
  );

  const { clerk } = old;
  const file = join(scratch(), "kv.backup");
  await clerk.put(key, "saved", LIMIT);
  const source = ["--config", cluster.configOf(1), "--timeout", String(LIMIT.timeoutMs)];
  expect(await current.run("backup", file, ...source)).toMatchObject({ exit: 0 });
  await clerk.put(key, "later", LIMIT);

  /** Replaces the cluster with one node at the address of node 1. */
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
  // A call that waits for the connection is sent as soon as the handshake ends, so the trial itself must refuse the old
  // client.
  await until(WAIT_MS, "the old client reports the trial", async () => {
    const calls = [clerk.get(key, { timeoutMs: 2000 }), clerk.put(key, "astray", { timeoutMs: 2000 })];
    expect(await Promise.all(calls.map(codeOf))).toEqual(["TIMEOUT", "TIMEOUT"]);
    return old.whyNot().includes("belongs to a trial restore");
  });
  expect(await tester.clerk.get(key, LIMIT)).toBe("saved");
  await tester.close();

  await restore();
  expect(await clerk.get(key, LIMIT)).toBe("saved");
});
