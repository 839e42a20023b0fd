// etcd's clients list their keys again if the cluster's id changes.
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

test("a cluster keeps its etcd id through a rolling upgrade and a rollback", async () => {
  const { cluster, ids } = await begin(latest);
  const first = await ids();
  expect(first).toHaveLength(1);
  for (const build of [current, latest]) {
    for (const id of cluster.ids) {
      await cluster.restartWith(id, build);
      expect(await ids()).toEqual(first);
    }
  }
});
