// Usage: takeovers.mjs [COUNT] [SEED]
// Kills, stops, closes and starts the processes of a shared store at random, until its owner has changed COUNT times.
// The checker then judges their calls. Each process also checks its own watch and locks (takeovers-worker.mjs).
// It runs on Node, Bun and Deno.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";

import { checkLinearizable, HistoryRecorder, SeededRandom } from "kvraft/sim";

const PROCESSES = 4;
const CALLERS = 2;
const STUCK_MS = 120_000;
const WORKER = fileURLToPath(new URL("./takeovers-worker.mjs", import.meta.url));

const [count = 8, seed = 1] = process.argv.slice(2).map(Number);
const random = new SeededRandom(seed);
const pick = (items) => items[random.int(0, items.length - 1)];
const dataDir = mkdtempSync(join(tmpdir(), "kvraft-takeovers-"));
const history = new HistoryRecorder({ now: () => performance.now() });
const workers = new Set();
const tickets = { given: new Set(), unknown: 0 };
const total = { takeovers: 0, interrupted: 0, stops: 0, callers: 0, values: 0 };

class Worker {
  replies = 0;
  #isEnding = false;
  #pending = new Map();
  #nextId = 0;

  constructor() {
    const args = [...(globalThis.Deno ? ["run", "-A"] : []), WORKER, dataDir];
    this.child = spawn(process.execPath, args, { stdio: ["pipe", "pipe", "inherit"] });
    this.child.stdin.on("error", () => {});
    createInterface({ input: this.child.stdout }).on("line", (line) => {
      const { id, result } = JSON.parse(line);
      this.replies++;
      this.#pending.get(id)({ result });
      this.#pending.delete(id);
    });
    this.ended = once(this.child, "close").then(([code]) => {
      assert.ok(this.wasKilled || (this.#isEnding && code === 0), `process ${this.child.pid} has ended with ${code}`);
      assert.ok(this.wasKilled || this.#pending.size === 0, "a process has ended before its calls");
      for (const resolve of this.#pending.values()) resolve(null);
      workers.delete(this);
    });
    workers.add(this);
  }

  /** Resolves to null if the process dies first. */
  call(method, ...args) {
    const id = this.#nextId++;
    this.child.stdin.write(`${JSON.stringify({ id, method, args })}\n`);
    return new Promise((resolve) => this.#pending.set(id, resolve));
  }

  /** Each takeover begins a new key, which keeps the checker's searches short. */
  async keepCalling() {
    const caller = total.callers++;
    await this.call("get", "started");
    while (!this.#isEnding) {
      const method = pick(["get", "append", "append", "increment"]);
      if (method === "increment") {
        await this.#takeTicket();
      } else {
        await this.record(caller, method, `log/${total.takeovers}`);
      }
      await sleep(random.int(0, 20));
    }
  }

  async record(caller, method, key) {
    const value = method === "append" ? [`[${total.values++}]`] : [];
    const token = history.invoke(caller, method, key, ...value);
    const reply = await this.call(method, key, ...value);
    if (reply === null) {
      history.info(token);
    } else {
      history.ok(token, reply.result === "" ? null : reply.result);
    }
  }

  async #takeTicket() {
    const reply = await this.call("increment", "ticket");
    if (reply === null) return void tickets.unknown++;
    assert.ok(!tickets.given.has(reply.result), `ticket ${reply.result} was given twice`);
    tickets.given.add(reply.result);
  }

  /** `how` is "kill", "close", or "idle", with which the process only stops using the store. */
  end(how) {
    this.#isEnding = true;
    this.wasKilled = how === "kill";
    if (this.wasKilled) {
      this.child.kill("SIGKILL");
    } else {
      this.child.stdin.end(`${JSON.stringify({ end: how })}\n`);
    }
    return this.ended;
  }

  async stopBriefly() {
    if (process.platform === "win32") return;
    total.stops++;
    process.kill(this.child.pid, "SIGSTOP");
    await sleep(random.int(10, 400));
    process.kill(this.child.pid, "SIGCONT");
  }
}

function startMissing() {
  while (workers.size < PROCESSES) {
    const worker = new Worker();
    for (let i = 0; i < CALLERS; i++) void worker.keepCalling();
  }
}

/** Returns the worker that has a file with this ending. */
function workerWith(ending) {
  const names = readdirSync(join(dataDir, "node-1")).filter((name) => name.endsWith(ending));
  return [...workers].find(({ child }) => names.some((name) => name.startsWith(`lock-${child.pid}-`)));
}

async function until(what, find) {
  for (const deadline = performance.now() + STUCK_MS; performance.now() < deadline; await sleep(2)) {
    const found = find();
    if (found) return found;
  }
  throw new Error(`timed out waiting for ${what}`);
}

/** An owner and a guest must both get replies. The other processes may still be starting. */
async function untilServing() {
  const before = new Map([...workers].map((worker) => [worker, worker.replies]));
  await until("replies", () => [...before].filter(([worker, replies]) => worker.replies > replies + 4).length >= 2);
  return until("an owner", () => workerWith(".json"));
}

async function replaceOwner() {
  startMissing();
  const owner = await untilServing();
  if (random.next() < 0.2) await pick([...workers]).stopBriefly();
  if (random.next() < 0.1) await pick([...workers].filter((each) => each !== owner)).end("kill");
  void owner.end(pick(["kill", "kill", "close", "idle"]));
  await until("the owner's end", () => !workers.has(owner));
  if (random.next() < 0.3) {
    const successor = await until("a successor", () => workerWith(".sock"));
    await sleep(random.int(0, 30));
    if (workerWith(".json") === undefined) total.interrupted++;
    await (random.next() < 0.5 ? successor.end("kill") : successor.stopBriefly());
  }
}

process.on("exit", () => workers.forEach(({ child }) => child.kill("SIGKILL")));
for (; total.takeovers < count; total.takeovers++) await replaceOwner();
await Promise.all([...workers].map((worker) => worker.end("close")));

const reader = new Worker();
for (let key = 0; key <= count; key++) await reader.record(total.callers, "get", `log/${key}`);
const unclaimed = Number((await reader.call("get", "ticket")).result) - tickets.given.size;
await reader.end("close");
assert.ok(unclaimed >= 0 && unclaimed <= tickets.unknown, `${unclaimed} increments have no call`);
const { verdict, explanation, operations } = checkLinearizable(history.events);
assert.equal(verdict, "linearizable", explanation);
rmSync(dataDir, { recursive: true });
console.log(
  `${count} takeovers (${total.interrupted} interrupted), ${total.stops} stops: ${operations} calls are linearizable`,
);
