// Adds 200 to a sum whose group has a log limit of its own, and prints the sum and whether the group took a snapshot.
// Argument: the only node, as a JSON list.
import { setTimeout as sleep } from "node:timers/promises";

import { startNode } from "kvraft/server";

let total = 0;
const sum = {
  apply: (n) => (total += n),
  snapshot: () => Buffer.from(String(total)),
  restore: (bytes) => void (total = Number(Buffer.from(bytes).toString())),
};

const nodes = JSON.parse(process.argv[2]);
const node = await startNode({ nodes, myid: 1, stateMachines: { sum }, maxRaftStates: { sum: 1000 } });
while (node.leaderOf("sum") !== 1) await sleep(20);
const before = node.status().groups.sum.snapshotIndex;
for (let i = 0; i < 200; i++) await node.rsm("sum").submit(1);
console.log(total, node.status().groups.sum.snapshotIndex > before);
await node.close();
