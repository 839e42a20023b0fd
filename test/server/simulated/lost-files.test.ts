import { describe, expect, test } from "vitest";

import type { NodeCluster } from "../../../tools/sweep/nodes/index.js";
import { withNodes, writeFile } from "../../harness/sim/node-story.js";
import { Pool } from "../../harness/sim/pool.js";
import { directoryOf, logsIn, settled } from "./lost-files.shared.js";

test("with two diverged histories, each refused node can adopt the other history by following its error message", () =>
  withNodes(async (cluster) => {
    await cluster.startAll();
    await cluster.connect().clerk.put("k", "old");
    await settled(cluster, 1);
    await new Pool(cluster).named(1, 2, 3);
    for (const id of cluster.ids) cluster.crash(id);
    for (const id of [1, 2]) cluster.machine(id).disk.lose(`/data/node-${id}`);
    await Promise.all([1, 2].map((id) => cluster.start(id)));
    const { clerk } = cluster.connect();
    await clerk.put("k", "new");
    await new Pool(cluster).named(1, 2);
    await cluster.start(3);
    await cluster.until(() => cluster.failures.length >= 2);
    for (const { error } of cluster.failures) expect(error).toMatchObject({ code: "DATA_LOST" });
    const { id, error } = cluster.failures[0]!;
    const directory = `/data/node-${id}`;
    expect(error.message).toContain(`move ${directory} aside and start this node once with --replace-lost-data`);
    // The operator chooses the new history.
    for (const each of cluster.ids) cluster.crash(each);
    await Promise.all([1, 2].map((each) => cluster.start(each)));
    cluster.machine(3).disk.lose("/data/node-3");
    await cluster.start(3, { replaceLostData: true });
    await settled(cluster, 1);
    cluster.crash(1);
    expect(await clerk.get("k")).toBe("new");
  }));

describe("the identity of a node", () => {
  test.each([
    ["gone", "is missing", (cluster: NodeCluster) => cluster.machine(2).disk.lose("/data/node-2/node.json")],
    [
      "damaged",
      "is damaged",
      (cluster: NodeCluster) => cluster.machine(2).disk.flipBit("/data/node-2/node.json", 0, 0),
    ],
  ])("%s: it does not start, and says what to do", (_, what, harm) =>
    withNodes(async (cluster) => {
      await cluster.startAll();
      const { clerk } = cluster.connect();
      await clerk.put("k", "v");
      await settled(cluster, 1);
      cluster.crash(2);
      harm(cluster);
      const refused = (await cluster.start(2).catch((error: Error) => error)) as Error;
      expect(refused).toMatchObject({ code: "WRONG_DIRECTORY" });
      expect(refused.message).toContain(`/data/node-2/node.json`);
      expect(refused.message).toContain(what);
      expect(refused.message).toContain("start this node once with --replace-lost-data");
      await clerk.put("k", "w");
      await cluster.start(2, { replaceLostData: true });
      await settled(cluster, 2);
      expect(cluster.failures).toEqual([]);
    }),
  );
});

test("the removal of a damaged log is detected, also with an old node.json that lists no logs", () =>
  withNodes(async (cluster) => {
    await cluster.startAll();
    const { clerk } = cluster.connect();
    await clerk.put("k", "v");
    await settled(cluster, 1);
    cluster.crash(2);
    const { disk } = cluster.machine(2);
    const path = "/data/node-2/node.json";
    const { groups, ...old } = JSON.parse(Buffer.from(await disk.mount().read(path)).toString()) as { groups: object };
    expect(groups).toEqual({ kv: 1, users: 1 });
    await writeFile(cluster, 2, path, Buffer.from(JSON.stringify(old)));
    disk.flipBit(`${directoryOf(2)}/wal-0000000000000001.log`, 60, 0);
    const damaged = (await cluster.start(2).catch((error: Error) => error)) as Error;
    expect(damaged).toMatchObject({ code: "CORRUPT_LOG" });
    expect(damaged.message).toContain("start this node once with --replace-lost-data");
    disk.lose(directoryOf(2));
    await expect(cluster.start(2)).rejects.toMatchObject({ code: "DATA_LOST" });
    await cluster.start(2, { replaceLostData: true });
    await settled(cluster, 1);
    expect(cluster.failures).toEqual([]);
  }));

describe("replaceLostData", () => {
  test("at cluster version 1, is an error on a node that has lost nothing, and changes nothing", () =>
    withNodes(
      async (cluster) => {
        await cluster.startAll();
        const { clerk } = cluster.connect();
        await clerk.put("k", "v");
        await settled(cluster, 1);
        cluster.crash(2);
        const refused = cluster.start(2, { replaceLostData: true });
        await expect(refused).rejects.toMatchObject({ code: "CONFIG", field: "replaceLostData" });
        await expect(refused).rejects.toThrow(
          /nothing is missing in \/data\/node-2; start this node without this setting/,
        );
        // The node is unchanged, and can form a majority immediately.
        cluster.crash(1);
        await cluster.start(2);
        await clerk.append("k", "w");
        expect(await clerk.get("k")).toBe("vw");
        expect(cluster.failures).toEqual([]);
      },
      { settings: { maxClusterVersion: 1 } },
    ));

  test("a single node has no peer to copy from", () =>
    withNodes(
      async (cluster) => {
        const refused = (): Promise<unknown> => cluster.start(1, { replaceLostData: true });
        await expect(refused()).rejects.toMatchObject({ code: "CONFIG", field: "replaceLostData" });
        expect(cluster.machine(1).disk.names("/data/node-1")).toEqual([]);
        await cluster.start(1);
        await cluster.connect().clerk.put("k", "v");
        cluster.crash(1);
        await expect(refused()).rejects.toThrow(/there is no other node to copy from; restore/);
        await cluster.start(1);
        expect(await cluster.connect().clerk.get("k")).toBe("v");
      },
      { nodes: 1 },
    ));

  test("handles groups that are lost one after the other, with an interrupted start in between", () =>
    withNodes(
      async (cluster) => {
        await cluster.startAll();
        const { clerk } = cluster.connect();
        await clerk.put("k", "v");
        await settled(cluster, 1);
        cluster.crash(2);
        const { disk } = cluster.machine(2);
        // One group is lost entirely, and the other loses only its log.
        disk.lose(directoryOf(2, "locks"));
        await cluster.runtime.clock.sleep(10);
        for (const name of logsIn(cluster, directoryOf(2))) disk.lose(`${directoryOf(2)}/${name}`);
        await expect(cluster.start(2, { replaceLostData: true })).resolves.toBeDefined();
        await cluster.runtime.clock.sleep(1);
        cluster.crash(2, true);
        disk.lose(directoryOf(2));
        await cluster.start(2, { replaceLostData: true });
        await cluster.until(() => cluster.node(2).status().isAdmitted);
        await settled(cluster, 1);
        expect(cluster.failures).toEqual([]);
      },
      { settings: { groups: ["kv", "locks"] } },
    ));
});
