// @module-tag slow

import { expect, test } from "vitest";

import { checkLinearizable, HistoryRecorder } from "../../../sim/index.js";
import type { NodeCluster } from "../../../tools/sweep/nodes/index.js";
import { byDepth, seedsOf } from "../../harness/runner/depth.js";
import { testVariants } from "../../harness/runner/variants.js";
import { kvOf, nodeStory, withNodes } from "../../harness/sim/node-story.js";

test(
  "a leader that is cut off is replaced, and follows when it is back",
  nodeStory(async (cluster, leader, clerk) => {
    cluster.isolate(leader);
    // The client still reaches it, and must find the next one.
    await clerk.append("k", "b");
    const next = await cluster.leader(
      "kv",
      cluster.ids.filter((id) => id !== leader),
    );
    await cluster.until(() => kvOf(cluster, leader).role !== "leader");
    cluster.rejoin(leader);
    await cluster.until(() => kvOf(cluster, leader).store!.revision === 2);
    expect(await cluster.leader()).toBe(next);
  }),
);

test(
  "a failed disk stops the node's group, and the others go on",
  nodeStory(async (cluster, leader, clerk) => {
    cluster.machine(leader).disk.faults.writeErrorRate = 1;
    await clerk.append("k", "b");
    await cluster.until(() => cluster.failures.length > 0);
    const error = { code: "STORAGE_FAILED", cause: { code: "DISK_FAILED" } };
    expect(cluster.failures).toMatchObject([{ id: leader, group: "kv", error }]);
    expect(kvOf(cluster, leader).failure).toMatch(/its storage failed.*EIO/);
    // The same holds for that node's own client.
    expect(await cluster.node(leader).clerk.get("k")).toBe("ab");
  }),
);

/** The disks of these nodes complete no operation before `untilMs`. */
function hang(cluster: NodeCluster, ids: readonly number[], untilMs: number): void {
  for (const id of ids) cluster.machine(id).timing.hungUntil = untilMs;
}

testVariants(["raft", "paxos"] as const)(
  "every node in turn loses its power under load, and in the end all at once (%s)",
  async (engine) => {
    for (const seed of seedsOf(byDepth(1, 3))) {
      await withNodes(
        async (cluster) => {
          await cluster.startAll();
          const { clock } = cluster.runtime;
          const history = new HistoryRecorder(clock);
          const load = { isOver: false };
          const clients = [0, 1, 2].map(async (client) => {
            const { clerk } = cluster.connect();
            for (let i = 0; !load.isOver; i++) {
              const value = `${client}.${i};`;
              const written = history.invoke(client, "append", "k", value);
              await clerk.append("k", value);
              history.ok(written);
              const read = history.invoke(client, "get", "k");
              history.ok(read, await clerk.get("k"));
              await clock.sleep(50);
            }
          });
          for (const id of cluster.ids) {
            await clock.sleep(1000 + 37 * (seed % 100));
            cluster.crash(id, true);
            await clock.sleep(300);
            await cluster.start(id);
          }
          for (const id of cluster.ids) cluster.crash(id, true);
          await cluster.startAll();
          await clock.sleep(3000);
          load.isOver = true;
          await Promise.all(clients);
          expect(checkLinearizable(history.events)).toMatchObject({ verdict: "linearizable" });
          expect(cluster.failures).toEqual([]);
        },
        { seed, disk: { syncMs: [1, 5] }, settings: { engine, maxRaftState: 5000 } },
      );
    }
  },
);

test("while a majority of the disks hangs, a flood of writes does not fill the leader's memory, and none is lost", () => {
  const limit = 200_000;
  const tell = async (cluster: NodeCluster): Promise<void> => {
    await cluster.startAll();
    const clerks = Array.from({ length: 100 }, () => cluster.connect().clerk);
    await Promise.all(clerks.map((clerk, i) => clerk.put(`k${i}`, "")));
    const leader = await cluster.leader();
    const logBytes = (): number => kvOf(cluster, leader.id).logBytes;
    const before = logBytes();
    const value = "x".repeat(10_000);
    const { clock } = cluster.runtime;
    const others = cluster.ids.filter((id) => id !== leader.id);
    hang(cluster, others, clock.now() + 4000);
    const writes = clerks.map((clerk, i) => clerk.append(`k${i}`, value));
    await cluster.until(() => logBytes() >= before + limit);
    const late = leader.clerk.put("late", value, { timeoutMs: 2000 });
    await expect(late).rejects.toMatchObject({ code: "TIMEOUT" });
    // The bound is the backlog limit plus one command.
    expect(logBytes()).toBeLessThan(before + limit + 2 * value.length);
    await Promise.all(writes);
    // Each write was sent several times, and applied once.
    for (const i of [0, 50, 99]) expect((await leader.clerk.get(`k${i}`)).length).toBe(value.length);
  };
  return withNodes(tell, { settings: { maxPendingBytes: limit } });
});
