// The latest release can serve below the floor of the cluster version, and the current code cannot.
import { expect, test } from "vitest";

import { freePorts, scratch } from "../harness/process/nodes.js";
import { until } from "../harness/waiting.js";
import { current, latest } from "./build.js";
import { awaitClusterVersion, LIMIT, makeLeader, MixedCluster, SECRET, statuses, WAIT_MS } from "./cluster.js";
import { Workload } from "./workload.js";

test.each([
  ["raft", 5],
  ["paxos", 3],
] as const)(
  "a held cluster serves through its rolling upgrade, and rises with a majority (%s, %i)",
  async (engine, held) => {
    const cluster = await MixedCluster.create({ engine });
    for (const id of cluster.ids) cluster.scripts.set(id, latest.script);
    await Promise.all(cluster.ids.map((id) => cluster.start(id, "--max-cluster-version", String(held))));
    const client = cluster.clientOf(latest);
    const workload = await Workload.start(cluster.clientOf(latest));
    await workload.progress();
    const upgrade = async (id: number) => {
      await cluster.awaitStatus(latest, "--can-stop", String(id));
      await cluster.terminate(id);
      cluster.scripts.set(id, current.script);
      return await cluster.start(id);
    };

    const first = await upgrade(1);
    await until(WAIT_MS, "node 1 has led, and has handed over", async () => {
      await client.transferLeadership(1, { timeoutMs: 2000 }).catch(() => {});
      return first.errors.includes(`which allows only cluster version ${held}`);
    });
    await workload.progress();
    expect((await statuses(client)).map(({ clusterVersion }) => clusterVersion)).toEqual([held, held, held]);
    const { stdout } = await current.run("status", "--config", cluster.configOf(1));
    expect(stdout).toContain(`node 2 allows only cluster version ${held}`);

    await upgrade(2);
    await makeLeader(client, 2);
    await workload.progress();
    expect((await statuses(client))[1]!.groups["kv"]).toMatchObject({ clusterVersion: 6 });

    await upgrade(3);
    await awaitClusterVersion(client);
    await workload.finish();
  },
);

const TOO_LOW = { code: "VERSION_TOO_LOW" };

async function heldAt(version: number, settings = {}): Promise<MixedCluster> {
  const cluster = await MixedCluster.create(settings);
  for (const id of cluster.ids) cluster.scripts.set(id, latest.script);
  await Promise.all(cluster.ids.map((id) => cluster.start(id, "--max-cluster-version", String(version))));
  await cluster.clientOf(latest).clerk.put("expiring", "", { ttlMs: 600_000, ...LIMIT });
  return cluster;
}

async function expectTtlRefused(cluster: MixedCluster): Promise<void> {
  const { stderr } = await current.run("ttl", "expiring", "--config", cluster.configOf(1));
  expect(stderr).toContain(TOO_LOW.code);
}

test.each(["raft", "paxos"])(
  "a cluster without a secret that is held at 1 is upgraded node by node (%s)",
  async (engine) => {
    const cluster = await heldAt(1, { engine });
    const client = cluster.clientOf(current);
    await cluster.restartWith(1, current);
    await until(WAIT_MS, "node 1 is ready", async () => (await cluster.get(1, "/readyz")).status === 200);
    expect((await statuses(client))[0]).toMatchObject({ clusterVersion: 1 });
    expect((await statuses(client))[0]!.system).toBeUndefined();
    for (const id of [2, 3]) {
      await cluster.awaitStatus(current, "--can-stop", String(id));
      await cluster.restartWith(id, current);
    }
    await awaitClusterVersion(client);
    await cluster.awaitStatus(current);
    expect((await client.verify()).isIntact).toBe(true);
  },
);

test("an operator's calls name the version of a cluster at 1, and not a missing leader", async () => {
  const cluster = await heldAt(1);
  const client = cluster.clientOf(current);
  const advice = { ...TOO_LOW, message: expect.stringContaining("upgrade a node") };
  const other = await MixedCluster.create({}, 1);
  await other.startWith(current);
  const { shards } = other.clientOf(current);
  const servers = cluster.nodes.map(({ host, port }) => `${host}:${port}`);
  await shards.init();
  await Promise.all([
    expect(client.members.remove(3)).rejects.toMatchObject(advice),
    expect(client.verify()).rejects.toMatchObject(advice),
    expect(shards.join("old", servers, LIMIT)).rejects.toMatchObject(advice),
    expectTtlRefused(cluster),
  ]);
});

test("no user is removed from a cluster that a dead member keeps at version 1", async () => {
  const cluster = await heldAt(1, { secret: SECRET });
  await cluster.clientOf(latest).users.set("eve", { read: ["e/"] }, LIMIT);
  await cluster.crash();
  await Promise.all([1, 2].map((id) => cluster.start(id)));
  const { users } = cluster.clientOf(current);
  await expect(users.remove("eve", LIMIT)).rejects.toMatchObject(TOO_LOW);
  expect(await users.list(LIMIT)).toContainEqual(expect.objectContaining({ name: "eve" }));
});

test("an upgraded follower of a cluster at version 2 refuses etcd's calls", async () => {
  const cluster = await heldAt(2);
  const old = cluster.clientOf(latest);
  await expectTtlRefused(cluster);
  const [etcdPort] = await freePorts(1);
  cluster.configure(1, { etcdPort });
  await cluster.restartWith(1, current);
  await cluster.awaitStatus(current, "--can-stop", "2");

  for (const route of ["range", "put"]) {
    const reply = await fetch(`http://127.0.0.1:${etcdPort}/v3/kv/${route}`, {
      method: "POST",
      body: '{"key":"aw=="}',
    });
    expect(await reply.json()).toMatchObject({ code: 14, message: expect.stringContaining("version 2 is in force") });
  }
  expect((await fetch(`http://127.0.0.1:${etcdPort}/health`)).status).toBe(503);
  expect(await old.clerk.entry("k", LIMIT)).toBeNull();
});

test("an upgraded follower of a cluster at version 2 logs no change of users", async () => {
  const cluster = await heldAt(2, { secret: SECRET });
  const old = cluster.clientOf(latest);
  await old.users.set("eve", { read: ["e/"] }, LIMIT);
  await cluster.restartWith(1, current);
  await cluster.awaitStatus(current, "--can-stop", "2");
  // The older client does not check the version itself.
  const { users } = cluster.clientOf(latest, { nodes: cluster.nodes.slice(0, 1) });
  await expect(users.remove("eve", LIMIT)).rejects.toMatchObject(TOO_LOW);
  expect(await old.users.list(LIMIT)).toContainEqual(expect.objectContaining({ name: "eve" }));
});

test("the latest release opens its embedded store again after the current code has raised it", async () => {
  const dataDir = scratch();
  for (const build of [latest, current, latest, current]) {
    await using kv = await build.library.openStore({ dataDir });
    await kv.append("opened", build === latest ? "L" : "C", LIMIT);
  }
  await using kv = await latest.library.openStore({ dataDir });
  expect(await kv.get("opened", LIMIT)).toBe("LCLC");
});

test("a current guest has an owner of the latest release rise for an increment on commit and a large transaction", async () => {
  const options = { dataDir: scratch(), shared: true };
  await using owner = await latest.library.openStore(options);
  await using guest = await current.library.openStore(options);
  await guest.transaction((tx) => current.library.incrementOnCommit(tx, "sold"), LIMIT);
  await guest.transaction((tx) => Array.from({ length: 1025 }, (_, i) => tx.put(`many/${i}`, "")), LIMIT);
  expect(await owner.get("sold", LIMIT)).toBe("1");
  expect((await owner.list("many/", LIMIT)).entries).toHaveLength(1025);
});
