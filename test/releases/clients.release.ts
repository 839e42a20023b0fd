import { dirname, join } from "node:path";

import { expect, test } from "vitest";

import { ENGINE_NAMES, type EngineName } from "../../server/config/settings.js";
import { countKeys, type KvClient } from "../../server/index.js";
import { scratch } from "../harness/process/nodes.js";
import { testVariants } from "../harness/runner/variants.js";
import { until } from "../harness/waiting.js";
import { useSample, writeSample } from "../stored/sample.js";
import { expectView, readView } from "../stored/view.js";
import { current, latest, OTHER_PROTOCOL, type Build } from "./build.js";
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

async function checkTtlCalls({ clerk }: KvClient): Promise<void> {
  for (const key of ["ttl/a", "ttl/b"]) await clerk.put(key, "value", LIMIT);
  await clerk.touch("ttl/a", 600_000, LIMIT);
  const { entries } = await clerk.list("ttl/", { ...LIMIT, reverse: true, withTtl: true });
  expect(entries).toMatchObject([{ key: "ttl/b" }, { key: "ttl/a", remainingMs: expect.any(Number) }]);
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
  for (const { clerk } of [client, native]) {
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
  await awaitClusterVersion(native);

  const sample = await writeSample(client.clerk, "sample/", clientBuild.library);
  const [older, newer] = clientBuild === current ? [native, client] : [client, native];
  await expectView(newer.clerk, sample, await readView(older.clerk, sample));
  await useSample(client.clerk, sample);
  await checkPopularKey(client);
  await checkCount(client, native);
  await checkTtlCalls(client);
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

testVariants(ENGINE_NAMES)("a client of the latest release works with current nodes (%s)", (engine) =>
  checkClient(latest, current, engine),
);

testVariants(ENGINE_NAMES)("the current client works with nodes of the latest release (%s)", (engine) =>
  checkClient(current, latest, engine),
);

test("the check fails if the nodes refuse the release's protocol", async () => {
  await expect(checkClient(latest, current.damaged(OTHER_PROTOCOL), "raft")).rejects.toThrow("protocol version");
});

test("a client of the latest release follows its upgraded cluster through a real restore, but not into a trial", async () => {
  const cluster = await MixedCluster.create({ engine: "paxos", secret: SECRET }, FEW_NODES);
  await cluster.startWith(latest);
  const admin = cluster.clientOf(latest);
  const key = "restored";
  const secret = (await admin.users.set("app", { read: [key], write: [key] }, LIMIT))!;
  const old = cluster.clientOf(latest, { secret });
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
  await until(WAIT_MS, "the old client reports the trial", async () => {
    const calls = [clerk.get(key, { timeoutMs: 2000 }), clerk.put(key, "astray", { timeoutMs: 2000 })];
    expect(await Promise.all(calls.map(codeOf))).not.toContain("ok");
    return /belongs to cluster \w+, the caller to cluster/.test(await calls[0].catch(String));
  });
  expect(await tester.clerk.get(key, LIMIT)).toBe("saved");
  await tester.close();

  await restore();
  expect(await clerk.get(key, LIMIT)).toBe("saved");
});
