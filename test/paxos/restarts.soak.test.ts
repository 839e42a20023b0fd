import { expect, test } from "vitest";

import { PaxosCluster } from "../harness/core/paxos-cluster.js";

const many = (count: number): string[] => Array.from({ length: count }, (_, i) => `c${i}`);

test("a restart takes a time that does not depend on history: ten thousand chosen instances are not proposed again", () => {
  const costs = [100, 10_000].map((history) => {
    const cluster = PaxosCluster.led();
    for (let i = 0; i < history; i += 10) {
      cluster.propose(0, ...many(10));
      cluster.deliverAll();
    }
    cluster.crashAll();
    cluster.sent.length = 0;
    cluster.restartAll();
    // The journals say what was chosen, but for what came with the last records; no value need be asked for.
    for (const n of cluster.all) expect(cluster.commitIndex(n)).toBeGreaterThanOrEqual(history - 20);
    cluster.until(
      () => cluster.leader() !== null && cluster.commitIndex(cluster.leader()!) === history,
      () => cluster.run(50),
    );
    cluster.run(200);
    for (const n of cluster.all) expect(cluster.commitIndex(n)).toBe(history);
    let values = 0;
    for (const { message } of cluster.sent) if (message.type === "accept") values += message.entries.length;
    return { messages: cluster.sent.length, values };
  });
  // No more than what the last records could not tell yet, to two acceptors; and nothing depends on the history.
  expect(costs[1]).toEqual(costs[0]);
  expect(costs[1]!.values).toBeLessThanOrEqual(40);
});
