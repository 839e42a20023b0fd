// @module-tag slow

import { describe, expect, test } from "vitest";

import type { Clerk } from "../../../../../kvraft/index.js";
import { ENGINE_NAMES } from "../../../../../server/config/settings.js";
import type { NodeCluster, NodeClusterOptions } from "../../../../../tools/sweep/nodes/index.js";
import { beginWithMajority } from "../../../../harness/old-founders.js";
import { byDepth } from "../../../../harness/runner/depth.js";
import { describeVariants } from "../../../../harness/runner/variants.js";
import { kvOf, listener, withNodes, writeFile } from "../../../../harness/sim/node-story.js";
import { Pool } from "../../../../harness/sim/pool.js";
import { directoryOf, logsIn, settled } from "../../node-files.js";

test("with two diverged histories, each refused node can adopt the other history by following its error message", () =>
  withNodes(async (cluster) => {
    await cluster.startAll();
    await cluster.connect().clerk.put("k", "old");
    await settled(cluster, 1);
    await new Pool(cluster).named(1, 2, 3);
    for (const id of cluster.ids) cluster.crash(id);
    for (const id of [1, 2]) cluster.machine(id).disk.lose(`/data/node-${id}`);
    await beginWithMajority(cluster, [1, 2]);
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

test.each([
  ["without a snapshot", false],
  ["with a snapshot", true],
])("the removal of a damaged log %s is detected, also with an old node.json that lists no logs", (_, hasSnapshot) =>
  withNodes(async (cluster) => {
    await cluster.startAll();
    const { clerk } = cluster.connect();
    await clerk.put("k", "v");
    await settled(cluster, 1);
    const { disk } = cluster.machine(2);
    if (hasSnapshot) {
      await cluster.node(2).snapshot("kv");
      await cluster.until(() => disk.names(directoryOf(2)).some((name) => /^snapshot-\d+\.data$/.test(name)));
    }
    cluster.crash(2);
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
  }),
);

describe("replaceLostData", () => {
  test("changes nothing on a node that has lost nothing", () =>
    withNodes(async (cluster) => {
      await cluster.startAll();
      const { clerk } = cluster.connect();
      await clerk.put("k", "v");
      await settled(cluster, 1);
      cluster.crash(2);
      // The node is unchanged, and can form a majority immediately.
      cluster.crash(1);
      await cluster.start(2, { replaceLostData: true });
      await clerk.append("k", "w");
      expect(await clerk.get("k")).toBe("vw");
      expect(cluster.failures).toEqual([]);
    }));

  test("a single node has no peer to copy from", () =>
    withNodes(
      async (cluster) => {
        const refused = (): Promise<unknown> => cluster.start(1, { replaceLostData: true });
        await expect(refused()).rejects.toMatchObject({ code: "CONFIG", field: "replaceLostData" });
        expect(cluster.machine(1).disk.names("/data/node-1")).toEqual([]);
        await cluster.start(1);
        await cluster.connect().clerk.put("k", "v");
        cluster.crash(1);
        await expect(refused()).rejects.toThrow(/there is no other node to copy from, so remove this setting/);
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

/** The kinds of data loss, each with the paths to remove. */
const losses: Record<string, { lose: (cluster: NodeCluster, id: number) => string; isAll: boolean }> = {
  "the directory of its group": {
    isAll: true,
    lose: (cluster, id) => {
      const [newest] = logsIn(cluster, directoryOf(id)).slice(-1);
      cluster.machine(id).disk.lose(directoryOf(id));
      return `${directoryOf(id)}/${newest}`;
    },
  },
  "the whole log": {
    isAll: false,
    lose: (cluster, id) => {
      const paths = logsIn(cluster, directoryOf(id)).map((name) => `${directoryOf(id)}/${name}`);
      for (const path of paths) cluster.machine(id).disk.lose(path);
      return paths.at(-1) as string;
    },
  },
  "the newest file of the log": {
    isAll: false,
    lose: (cluster, id) => {
      const names = logsIn(cluster, directoryOf(id));
      expect(names.length).toBeGreaterThan(1);
      const path = `${directoryOf(id)}/${names.at(-1)}`;
      cluster.machine(id).disk.lose(path);
      return path;
    },
  },
};

const MB = 1 << 20;

/** Logs are long enough for a snapshot and a second file. */
const LONG: NodeClusterOptions = { settings: { maxRaftState: 13 * MB } };

describeVariants(ENGINE_NAMES)("a node that has lost files of its log (%s)", (engine) => {
  test.each(Object.entries(losses))("%s: it does not start, and no acknowledged write is lost", (_, { lose, isAll }) =>
    withNodes(
      async (cluster) => {
        await cluster.startAll();
        const { clerk } = cluster.connect();
        for (let i = 1; i <= 12; i++) await clerk.put("large", `${i}`.padEnd(MB));
        await clerk.put("small", "x");
        await settled(cluster, 13);
        // Nodes 1 and 2 alone acknowledge a write. Then node 2 loses files, and comes back with node 3.
        cluster.crash(3);
        await clerk.put("balance", "1000000");
        for (const id of [1, 2]) cluster.crash(id);
        const file = lose(cluster, 2);
        await cluster.start(3);
        const refused = await cluster.start(2).catch((error: Error) => error);
        expect(refused).toMatchObject({ code: "DATA_LOST", file });
        expect((refused as Error).message).toContain(`${file} is missing.`);
        expect((refused as Error).message).toContain("start this node once with --replace-lost-data");
        if (isAll) expect((refused as Error).message).not.toContain("remove");
        // No read succeeds until node 1 is back, and then all data are present.
        const read = clerk.get("balance");
        await cluster.runtime.clock.sleep(5000);
        expect(kvOf(cluster, 3).leader).toBe(null);
        await cluster.start(1);
        expect(await read).toBe("1000000");
        // Node 2 follows the advice in its error, and can form a majority with one other node again.
        await cluster.start(2, { replaceLostData: true });
        await cluster.until(() => cluster.node(2).status().isAdmitted);
        await settled(cluster, 14);
        cluster.crash(1);
        await clerk.append("balance", "0");
        expect(await clerk.get("balance")).toBe("10000000");
        expect(cluster.failures).toEqual([]);
      },
      { settings: { ...LONG.settings, engine } },
    ),
  );

  test("it gets its copy even while clients keep writing and one node is far away", () =>
    withNodes(
      async (cluster) => {
        await cluster.startAll();
        const delayMs = [30, 30] as const;
        for (const [from, to] of cluster.cluster.linksOf(4)) {
          const link = cluster.cluster.link(from, to);
          link.conditions = { ...cluster.cluster.network.conditions, delayMs };
        }
        const client = cluster.connect();
        const load = { isOver: false, writes: 0 };
        const write = async (clerk: Clerk, key: string): Promise<void> => {
          for (; !load.isOver; load.writes++) {
            await clerk.put(key, "v");
            await cluster.runtime.clock.sleep(5);
          }
        };
        const writers = Array.from({ length: 4 }, (_, i) => write(client.makeClerk(), `k${i}`));
        await cluster.runtime.clock.sleep(1000);
        const lost = 1 + ((await cluster.leader()).id % 4);
        cluster.crash(lost);
        cluster.machine(lost).disk.lose(directoryOf(lost));
        const back = await cluster.start(lost, { replaceLostData: true });
        const begun = cluster.runtime.clock.now();
        await cluster.until(() => back.status().isAdmitted || cluster.runtime.clock.now() > begun + 20_000);
        expect(back.status().isAdmitted).toBe(true);
        const { writes } = load;
        await cluster.runtime.clock.sleep(1000);
        expect(load.writes).toBeGreaterThan(writes + 100);
        load.isOver = true;
        await Promise.all(writers);
        const { revision } = kvOf(cluster, (await cluster.leader()).id).store!;
        await settled(cluster, revision);
        expect(cluster.failures).toEqual([]);
      },
      { nodes: 5, settings: { engine } },
    ));

  test("if a majority has lost its files, the nodes log why and do not start an empty store", async () => {
    const { errors, logger } = listener();
    await withNodes(
      async (cluster) => {
        await cluster.startAll();
        const { clerk } = cluster.connect();
        await clerk.put("k", "v");
        await settled(cluster, 1);
        for (const id of cluster.ids) cluster.crash(id);
        for (const id of [1, 2]) cluster.machine(id).disk.lose(directoryOf(id));
        const survivor = await cluster.start(3);
        for (const id of [1, 2]) await expect(cluster.start(id)).rejects.toMatchObject({ code: "DATA_LOST" });
        // They request a copy, but no node can guarantee that it would be complete.
        const empty = await Promise.all([1, 2].map((id) => cluster.start(id, { replaceLostData: true })));
        const read = clerk.get("k", { timeoutMs: byDepth(20_000, 60_000) });
        await expect(read).rejects.toMatchObject({ code: "TIMEOUT" });
        expect(empty.map((node) => node.status().isAdmitted)).toEqual([false, false]);
        expect(kvOf(cluster, 3).lastIndex).toBeGreaterThan(1);
        expect(survivor.leaderOf("kv")).toBe(null);
      },
      { settings: { engine, logger } },
    );
    expect(errors.filter((text) => text.includes("are not a majority"))).toHaveLength(2);
  });

  test("if one of two groups is lost, it is replaced, and the other keeps its data", () =>
    withNodes(
      async (cluster) => {
        await cluster.startAll();
        const client = cluster.connect();
        const locks = cluster.connect({ group: "locks" });
        await Promise.all([client.clerk.put("k", "v"), locks.clerk.put("l", "w")]);
        const isWhole = (id: number): boolean =>
          ["kv", "locks"].every((group) => cluster.node(id).status().groups[group]?.store?.revision === 1);
        await cluster.until(() => cluster.ids.every(isWhole));
        cluster.crash(2);
        cluster.machine(2).disk.lose(directoryOf(2, "locks"));
        await expect(cluster.start(2)).rejects.toMatchObject({ code: "DATA_LOST" });
        const back = await cluster.start(2, { replaceLostData: true });
        // The others must forget what it had acknowledged before it votes again.
        expect(back.status().isAdmitted).toBe(false);
        expect(back.status().groups["kv"]?.lastIndex).toBeGreaterThan(0);
        expect(back.status().groups["locks"]?.lastIndex).toBe(0);
        await cluster.until(() => back.status().isAdmitted && isWhole(2));
        cluster.crash(1);
        await Promise.all([client.clerk.append("k", "2"), locks.clerk.append("l", "2")]);
        expect([await client.clerk.get("k"), await locks.clerk.get("l")]).toEqual(["v2", "w2"]);
        // The node keeps its identity at the next start.
        cluster.crash(2);
        await cluster.start(2);
        expect(cluster.node(2).status().isAdmitted).toBe(true);
        expect(cluster.failures).toEqual([]);
      },
      { settings: { engine, groups: ["kv", "locks"] } },
    ));

  test("two of five at once: both get a copy, because a majority has everything", () =>
    withNodes(
      async (cluster) => {
        await cluster.startAll();
        const { clerk } = cluster.connect();
        await clerk.put("k", "v");
        await settled(cluster, 1);
        for (const id of [2, 3]) cluster.crash(id);
        for (const id of [2, 3]) cluster.machine(id).disk.lose(directoryOf(id));
        const back = await Promise.all([2, 3].map((id) => cluster.start(id, { replaceLostData: true })));
        await cluster.runtime.clock.sleep(10_000);
        expect(back.map((node) => node.status().isAdmitted)).toEqual([true, true]);
        await settled(cluster, 1);
        for (const id of [1, 4]) cluster.crash(id);
        await clerk.append("k", "w");
        expect(await clerk.get("k")).toBe("vw");
        expect(cluster.failures).toEqual([]);
      },
      { nodes: 5, settings: { engine } },
    ));
});

test("a node that waits to replace its data is logged once by each peer that it reaches", async () => {
  const { errors, logger } = listener();
  await withNodes(
    async (cluster) => {
      await cluster.startAll();
      await cluster.connect().clerk.put("k", "v");
      await settled(cluster, 1);
      for (const id of [1, 2]) cluster.crash(id);
      cluster.machine(2).disk.lose(directoryOf(2));
      const back = await cluster.start(2, { replaceLostData: true });
      await cluster.runtime.clock.sleep(byDepth(20_000, 60_000));
      expect(back.status().isAdmitted).toBe(false);
      expect(errors).toEqual([expect.stringMatching("node 2 has returned with a different data directory")]);
    },
    { settings: { logger } },
  );
});
