// Runs rounds of faults under load: one round, or as many as the minutes in the first argument take.
import assert from "node:assert/strict";

import { Cluster, kvraft, newClient } from "./cluster.mjs";
import { FAULTS, FIRST_FAULTS } from "./faults.mjs";
import { Load } from "./load.mjs";

/** With fewer rounds, the warm-up would count as growth. */
const MIN_ROUNDS_FOR_TREND = 15;
const MAX_GROWTH = 1.1;

const [minutes = 0] = process.argv.slice(2).map(Number);
assert.ok(minutes >= 0, "the duration must be a number of minutes");
const say = (text) => console.log(`${(performance.now() / 1000).toFixed(0).padStart(5)} s  ${text}`);
const median = (values) => values.toSorted((a, b) => a - b)[values.length >> 1];

const cluster = new Cluster();
const clients = [newClient(), newClient(), newClient()];
process.on("uncaughtExceptionMonitor", () => {
  for (const { id, log } of cluster.nodes) console.log(`\nThe end of the log of node ${id}:\n${log.slice(-6000)}`);
});

async function runRound(faults) {
  const load = new Load(cluster, clients);
  for (const [name, inject] of Object.entries(faults)) {
    say(name);
    await inject(cluster);
    await cluster.leader();
  }
  say(`the history is linearizable: ${JSON.stringify(await load.finish())}`);
}

/** Compares the last third of the rounds with the second. The first is the warm-up. */
function checkLevel(id, samples) {
  const length = Math.floor(samples.length / 3);
  const thirds = [samples.slice(0, length), samples.slice(length, -length), samples.slice(-length)];
  for (const figure of Object.keys(samples[0])) {
    const [first, second, last] = thirds.map((third) => median(third.map((sample) => sample[figure])));
    say(`node ${id}, median ${figure} of each third: ${first}, ${second}, ${last}`);
    assert.ok(last <= Math.ceil(MAX_GROWTH * second), `${figure} of node ${id} grows`);
  }
}

await cluster.start();
const samples = new Map(cluster.nodes.map((node) => [node, []]));
let rounds = 0;
do {
  await runRound(rounds++ === 0 ? { ...FIRST_FAULTS, ...FAULTS } : FAULTS);
  for (const [node, ofNode] of samples) {
    ofNode.push(node.usage());
    say(`node ${node.id} after round ${rounds}: ${JSON.stringify(ofNode.at(-1))}`);
  }
} while (performance.now() < minutes * 60_000);

const { code, output } = await kvraft("verify");
assert.equal(code, 0, output);
if (rounds >= MIN_ROUNDS_FOR_TREND) for (const [{ id }, ofNode] of samples) checkLevel(id, ofNode);
assert.deepEqual(await Promise.all(cluster.nodes.map((node) => node.stop())), [0, 0, 0]);
say("the replicas agree");
process.exit(0);
