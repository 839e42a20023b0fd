import { execFile } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { promisify } from "node:util";

import { describe, expect, test } from "vitest";

import { restore } from "../../server/index.js";
import { collect } from "../harness/backups.js";
import { ROOT } from "../harness/documents.js";
import { EtcdNodes } from "../harness/process/etcd-nodes.js";
import { scratch } from "../harness/process/nodes.js";
import { until } from "../harness/waiting.js";

interface MemberList {
  readonly header: { readonly cluster_id: string };
  readonly members: readonly { name: string; clientURLs?: string[]; isLearner?: boolean }[];
}

const WAIT_MS = 30_000;
const listOn = (cluster: EtcdNodes, id: number) => cluster.post<MemberList>(id, "cluster/member/list");
const urlsOn = async (cluster: EtcdNodes, id: number) =>
  (await listOn(cluster, id)).members.map(({ clientURLs = [] }) => clientURLs.join());

describe("a node's port for etcd's API", () => {
  test("lists the URLs of all members, also of those that are down or have changed", async () => {
    const cluster = await EtcdNodes.start(3);
    const urls = [1, 2, 3].map((id) => cluster.url(id));
    const expectUrls = (id: number, expected: string[]) =>
      until(
        WAIT_MS,
        `node ${id} lists ${expected.join()}`,
        async () => (await urlsOn(cluster, id)).join() === expected.join(),
      );
    for (const id of [1, 2, 3]) await expectUrls(id, urls);
    await cluster.stop(3);
    await cluster.stop(1);
    await cluster.start(1);
    await expectUrls(1, urls);
    await cluster.start(3, { etcdUrl: "http://localhost:1" });
    await expectUrls(2, urls.with(2, "http://localhost:1"));
    await cluster.stop(3);
    await cluster.nodes.start(3);
    await expectUrls(2, urls.with(2, ""));
  });

  test("lists a learner, with the cluster id that a restore has changed", async () => {
    const old = await EtcdNodes.start(1);
    const before = (await listOn(old, 1)).header.cluster_id;
    const cluster = await EtcdNodes.prepare(2);
    const { addresses, dataDir } = cluster.nodes;
    const nodes = addresses.slice(0, 1);
    await restore(await collect(old.node(1).backup()), { dataDir, nodes });
    const first = await cluster.start(1, { nodes });
    await cluster.start(2, { join: true });
    expect(await listOn(cluster, 2)).toMatchObject({ code: 14 });
    await first.members.add(addresses[1]!, { learner: true });
    const list = await until(WAIT_MS, "node 2 is listed", async () => {
      const found = await listOn(cluster, 2);
      return "members" in found && found.members[1]?.isLearner === true && found;
    });
    expect(list.members).toMatchObject([{ name: "node-1" }, { name: "node-2", clientURLs: [cluster.url(2)] }]);
    expect(list.header.cluster_id).toBe((await listOn(cluster, 1)).header.cluster_id);
    expect(list.header.cluster_id).not.toBe(before);
    expect(await cluster.post(2, "maintenance/status")).toMatchObject({ isLearner: true, leader: "1" });
  });

  test("loads its code only if it is set, and lets the process exit after the node has closed", async () => {
    const folder = scratch();
    const hook = `import { writeSync } from "node:fs";
      export const load = (url, context, next) => (writeSync(1, url + "\\n"), next(url, context));`;
    const program = `import { writeSync } from "node:fs";
      import { register } from "node:module";
      register("./hook.mjs", import.meta.url);
      const { startNode } = await import(${JSON.stringify(pathToFileURL(`${ROOT}dist/server/index.js`))});
      for (const etcdPort of [undefined, 0]) {
        const node = await startNode({ nodes: "127.0.0.1:0", myid: 1, enableDataPersistence: false, etcdPort });
        await node.clerk.put("k", "v");
        await node.close();
        writeSync(1, "CLOSED");
      }`;
    writeFileSync(join(folder, "hook.mjs"), hook);
    writeFileSync(join(folder, "main.mjs"), program);
    const { stdout } = await promisify(execFile)(process.execPath, [join(folder, "main.mjs")]);
    const [without, withPort] = stdout.split("CLOSED");
    for (const name of ["/dist/etcd/", "protobufjs", "node:http2"]) {
      expect([without!.includes(name), withPort!.includes(name)], name).toEqual([false, true]);
    }
  });
});
