// Submits 120 commands each to a callback and to a state machine with snapshots, and prints their last results.
// Arguments: the engine, and the nodes as JSON.
import { PaxosClient, startPaxosNode } from "kvraft/server";

const [engine, nodesJson] = process.argv.slice(2);
const nodes = JSON.parse(nodesJson);

function groups() {
  let [calls, total] = [0, 0];
  return {
    1: () => ++calls,
    2: {
      apply: (bytes) => (total += bytes[0]),
      snapshot: () => new TextEncoder().encode(String(total)),
      restore: (bytes) => void (total = Number(new TextDecoder().decode(bytes))),
    },
  };
}

const running = await Promise.all(
  nodes.map(({ id }) => startPaxosNode({ nodes, myid: id }, { groups: groups(), engine, maxRaftState: 1000 })),
);
const client = new PaxosClient({ nodes });
let results = [];
for (let i = 0; i < 60; i++) {
  results = await Promise.all([1, 2].map((group) => client.submitAll([Uint8Array.of(1), Uint8Array.of(1)], group)));
}
console.log(results.map(([, last]) => last).join());
await client.close();
await Promise.all(running.map((node) => node.close()));
