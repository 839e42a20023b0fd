// A node records its peers' etcd URLs in node.json, where the latest release and the current code both find them.
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";

import { expect, test } from "vitest";

import { freePorts, scratch } from "../harness/process/nodes.js";
import { current, latest } from "./build.js";
import { LIMIT, MixedCluster, retry } from "./cluster.js";

test("the latest release runs on a directory with remembered etcd URLs", async () => {
  const cluster = await MixedCluster.create({}, 2);
  const ports = await freePorts(2);
  const urls = ports.map((port) => `http://127.0.0.1:${port}`);
  for (const id of cluster.ids) cluster.configure(id, { etcdPort: ports[id - 1] });
  const listed = async (): Promise<string[]> => {
    const reply = await fetch(`${urls[0]}/v3/cluster/member/list`, { method: "POST", body: "{}" });
    return (await reply.json()).members.flatMap(({ clientURLs = [] }) => clientURLs);
  };

  // Node 1 learns the URL of a peer that still runs the old release.
  await cluster.startWith(latest);
  await cluster.restartWith(1, current);
  await retry("node 1 lists both URLs", async () => expect(await listed()).toEqual(urls));
  await cluster.terminate(2);
  await cluster.terminate(1);
  expect(readFileSync(join(cluster.dataOf(1), "node.json"), "utf8")).toContain(urls[1]);

  for (const build of [latest, current]) {
    expect(await build.run("inspect", cluster.dataOf(1))).toMatchObject({ exit: 0 });
    const backup = join(scratch(), "kv.backup");
    expect(await build.run("backup", backup, "--from-dir", cluster.dataOf(1))).toMatchObject({ exit: 0 });
  }

  cluster.scripts.set(1, latest.script);
  await cluster.start(1);
  expect(await listed()).toEqual(urls);
  await cluster.start(2);
  await cluster.clientOf(latest).clerk.put("k", "v", LIMIT);
  await cluster.closeClients();
  await cluster.terminate(2);

  await cluster.restartWith(1, current);
  expect(await listed()).toEqual(urls);
  expect(readdirSync(cluster.dataOf(1)).filter((name) => name.startsWith("damaged-"))).toEqual([]);
});
