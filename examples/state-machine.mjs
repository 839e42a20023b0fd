// A replicated service of your own: seats of a theatre, sold by three nodes, each at most once.
// Write `apply` as if there were one server. Raft runs it in the same order on every node.
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { startNode } from "kvraft/server";

class Seats {
  #owners = new Map();

  /** Changes the state. No clock, no chance, no I/O in here: every node must come to the same result. */
  apply({ seat, guest }) {
    if (!this.#owners.has(seat)) this.#owners.set(seat, guest);
    return { seat, owner: this.#owners.get(seat) };
  }

  /** Answers a question, and changes nothing. */
  query(seat) {
    return this.#owners.get(seat) ?? null;
  }

  /** The whole state as bytes, and back: so the log can be cut, and a node that was away catches up. */
  snapshot() {
    return [Buffer.from(JSON.stringify([...this.#owners]))];
  }

  restore(parts) {
    this.#owners = new Map(JSON.parse(Buffer.concat([...parts])));
  }
}

const dataDir = await mkdtemp(join(tmpdir(), "kvraft-seats-"));
const nodes = [1, 2, 3].map((id) => ({ id, host: "127.0.0.1", port: 7210 + id }));
// In production each of these runs in a process of its own, on a machine of its own.
const running = await Promise.all(
  nodes.map(({ id }) => startNode({ nodes, myid: id, dataDir, stateMachines: { seats: new Seats() } })),
);
const [one, two, three] = running.map((node) => node.rsm("seats"));

// Two guests want the same seat, at the same moment, from different nodes.
const answers = await Promise.all([
  one.submit({ seat: "A1", guest: "Ada" }),
  two.submit({ seat: "A1", guest: "Grace" }),
  three.submit({ seat: "B7", guest: "Barbara" }),
]);
for (const { seat, owner } of answers) console.log(`${seat} belongs to ${owner}`);
assert.equal(answers[0].owner, answers[1].owner, "both were told the same owner");
assert.equal(await three.query("A1"), answers[0].owner, "and a third node knows it, too");

await Promise.all(running.map((node) => node.close()));
await rm(dataDir, { recursive: true });
