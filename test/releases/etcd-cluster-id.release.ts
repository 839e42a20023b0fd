// A new cluster's etcd id comes from its identity, whereas 0.13.0 derives it from the cluster's name.
import { expect, test } from "vitest";

import { freePorts } from "../harness/process/nodes.js";
import { current, latest, type Build } from "./build.js";
import { MixedCluster, retry } from "./cluster.js";

/** Begins a cluster of two nodes. `ids` resolves to the distinct cluster ids that they report. */
async function begin(build: Build) {
  const cluster = await MixedCluster.create({}, 2);
  const ports = await freePorts(2);
  for (const id of cluster.ids) cluster.configure(id, { etcdPort: ports[id - 1] });
  await cluster.startWith(build);
  const idOn = async (port: number): Promise<string> => {
    let id = "";
    await retry("the node answers a put", async () => {
      const reply = await fetch(`http://127.0.0.1:${port}/v3/kv/put`, { method: "POST", body: '{"key":"aw=="}' });
      id = (await reply.json()).header.cluster_id;
    });
    return id;
  };
  return { cluster, ids: async () => [...new Set(await Promise.all(ports.map(idOn)))] };
}

test("an upgrade keeps a cluster's etcd id, and a rollback changes that of a new cluster until the next upgrade", async () => {
  const existing = await begin(latest);
  const idByName = await existing.ids();
  for (const id of existing.cluster.ids) {
    await existing.cluster.restartWith(id, current);
    expect(await existing.ids()).toEqual(idByName);
  }

  const { cluster, ids } = await begin(current);
  const ownId = await ids();
  expect(ownId).toHaveLength(1);
  expect(ownId).not.toEqual(idByName);
  for (const id of cluster.ids) await cluster.restartWith(id, latest);
  expect(await ids()).toEqual(idByName);
  for (const id of cluster.ids) await cluster.restartWith(id, current);
  expect(await ids()).toEqual(ownId);
});
