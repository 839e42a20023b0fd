// @module-tag slow

import { expect } from "vitest";

import type { NodeCluster } from "../../../../../tools/sweep/nodes/index.js";
import { pinned, testVariants } from "../../../../harness/runner/variants.js";
import { kvOf, listener, withNodes, writeFile } from "../../../../harness/sim/node-story.js";

const engines = ["raft", "paxos"] as const;

const directoriesOf = (id: number): string[] => ["", "/kv", "/users"].map((group) => `/data/node-${id}${group}`);

/** Resolves once every running node has applied this revision. */
async function settled(cluster: NodeCluster, revision: number): Promise<void> {
  await cluster.until(() => cluster.running.every(({ id }) => kvOf(cluster, id).store?.revision === revision));
}

testVariants(engines)(
  "a follower that has less than it acknowledged is reported, and gets what it lacks (%s)",
  pinned("paxos"),
  async (engine) => {
    const { errors, logger } = listener();
    await withNodes(
      async (cluster) => {
        await cluster.startAll();
        const { clerk } = cluster.connect();
        await clerk.put("k", "v");
        await settled(cluster, 1);
        // The system group finishes its first entries. If the copy lacked one, that group would report a loss too.
        await cluster.runtime.clock.sleep(5000);
        const leader = await cluster.leader();
        // This node leads neither group. If it led the system group, its successor would add an entry there too.
        const leaders = [leader.id, cluster.node(leader.id).leaderOf("users")];
        const old = [1, 2, 3].find((id) => !leaders.includes(id)) as number;
        // An operator copies the directory of a stopped node, and restores that copy a few writes later.
        cluster.crash(old);
        const copy = await copyOf(cluster, old);
        await cluster.start(old);
        for (let i = 2; i <= 5; i++) await clerk.put("k", `${i}`);
        // The followers have acknowledged everything to the leader.
        const { lastIndex } = kvOf(cluster, leader.id);
        await cluster.until(() =>
          kvOf(cluster, leader.id).followers.every(({ matchIndex }) => matchIndex >= lastIndex),
        );
        cluster.crash(old);
        await putBack(cluster, old, copy);
        await cluster.start(old);
        await settled(cluster, 5);
        expect(cluster.node(leader.id).leaderOf("kv")).toBe(leader.id);
        expect(errors).toEqual([expect.stringMatching(`node ${old} has lost entries that it had acknowledged`)]);
      },
      { settings: { engine, logger } },
    );
  },
);

testVariants(engines)(
  "a follower that was restarted, or given a copy on purpose, is not reported (%s)",
  async (engine) => {
    const { errors, logger } = listener();
    await withNodes(
      async (cluster) => {
        await cluster.startAll();
        const { clerk } = cluster.connect();
        const other = 1 + ((await cluster.leader()).id % 3);
        for (let i = 1; i <= 5; i++) {
          await clerk.put("k", `${i}`);
          cluster.crash(other, true);
          await cluster.start(other);
        }
        await settled(cluster, 5);
        cluster.crash(other);
        cluster.machine(other).disk.lose(`/data/node-${other}/kv`);
        await cluster.start(other, { replaceLostData: true });
        await cluster.until(() => cluster.node(other).status().isAdmitted);
        for (let i = 6; i <= 10; i++) await clerk.put("k", `${i}`);
        await settled(cluster, 10);
        expect(errors.filter((text) => text.includes("has lost entries"))).toEqual([]);
      },
      { settings: { engine, logger }, disk: { syncMs: [1, 5] } },
    );
  },
);

type Files = ReadonlyMap<string, Uint8Array>;

async function copyOf(cluster: NodeCluster, id: number): Promise<Files> {
  const disk = cluster.machine(id).disk.mount();
  const paths = directoriesOf(id).flatMap((directory) =>
    cluster
      .machine(id)
      .disk.names(directory)
      .map((name) => `${directory}/${name}`),
  );
  return new Map(await Promise.all(paths.map(async (path) => [path, await disk.read(path)] as const)));
}

async function putBack(cluster: NodeCluster, id: number, files: Files): Promise<void> {
  const { disk } = cluster.machine(id);
  disk.lose(`/data/node-${id}`);
  for (const directory of directoriesOf(id)) await disk.mount().makeDirectory(directory);
  for (const [path, bytes] of files) await writeFile(cluster, id, path, bytes);
}
