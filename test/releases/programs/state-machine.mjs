// Adds 400 and then 5 to a replicated sum, with a snapshot in between, prints the sum, and dies of SIGKILL.
// Arguments: the engine, the shape of the state machine's snapshots ("bytes" or "chunks"), and the nodes as JSON.
import { writeSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";

import { startNode } from "kvraft/server";

const [engine, shape, nodesJson] = process.argv.slice(2);
const nodes = JSON.parse(nodesJson);

const sum = () => ({
  total: 0,
  apply(n) {
    return (this.total += n);
  },
  snapshot() {
    const bytes = new TextEncoder().encode(String(this.total));
    return shape === "bytes" ? bytes : [bytes];
  },
  restore(snapshot) {
    this.total = Number(new TextDecoder().decode(shape === "bytes" ? snapshot : Buffer.concat([...snapshot])));
  },
  ...(shape === "chunks" && { query: () => null }),
});
const machines = nodes.map(sum);
const running = await Promise.all(
  nodes.map(({ id }, i) => startNode({ nodes, myid: id, engine, stateMachines: { sum: machines[i] } })),
);

async function add(n) {
  for (; ; await sleep(20)) {
    try {
      return await running[0].rsm("sum").submit(n);
    } catch (error) {
      if (error.code !== "NOT_LEADER") throw error;
    }
  }
}

const total = await add(400);
while (!machines.every((machine) => Object.is(machine.total, total))) await sleep(20);
for (const node of running) await node.snapshot("sum");
while (running.some((node) => node.status().groups.sum.disk.isSavingSnapshot)) await sleep(20);
writeSync(1, `${await add(5)}\n`);
process.kill(process.pid, "SIGKILL");
