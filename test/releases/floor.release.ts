// The latest release can serve below the floor of the cluster version, and the current code cannot.
import { expect, test } from "vitest";

import { scratch } from "../harness/process/nodes.js";
import { until } from "../harness/waiting.js";
import { current, latest } from "./build.js";
import { awaitClusterVersion, LIMIT, makeLeader, MixedCluster, statuses, WAIT_MS } from "./cluster.js";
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
