/**
 * Measures the simulator's primitives on one core: the event heap, timers and sleeps, encoding and decoding, and a
 * complete call over a reliable network. It prints the best of five rounds.
 */
import { makeService, Network, Server } from "../labrpc/index.js";
import { decode, encode } from "../runtime/index.js";
import { EventHeap } from "../sim/heap.js";
import { simulate, type SimRuntime } from "../sim/index.js";
import { grouped, timed } from "./lib/figures.js";

const ROUNDS = 5;

/** Prints the cost of one operation. Each call of `run` performs `times` of them. */
async function report(name: string, times: number, run: (round: number) => unknown): Promise<void> {
  const [bestMs] = (await timed(ROUNDS, run)) as [number];
  const ns = ((bestMs * 1e6) / times).toFixed(0).padStart(7);
  const perSecond = grouped((times * 1000) / bestMs);
  console.log(`${name.padEnd(58)} ${ns} ns  ${perSecond.padStart(12)} /s`);
}

const measure = (name: string, times: number, run: () => void): Promise<void> =>
  report(name, times, () => {
    for (let i = 0; i < times; i++) run();
  });

const measureSimulation = (name: string, times: number, main: (runtime: SimRuntime) => Promise<void>): Promise<void> =>
  report(name, times, (seed) => simulate({ seed }, main));

const doNothing = (): void => {};

function heapOfSize(size: number): () => void {
  const heap = new EventHeap();
  let seq = 0;
  // Precompute timer-like delays, so that the measured part needs no random numbers.
  const spread = Array.from({ length: 1024 }, (_, i) => ((i * 2654435761) % 1000) + 1);
  const push = (time: number): void => heap.push({ time, seq: seq++, depth: 0, fn: doNothing, heapIndex: -1 });
  for (let i = 0; i < size; i++) push(spread[i & 1023] ?? 0);
  return () => {
    const event = heap.pop();
    if (event) push(event.time + (spread[seq & 1023] ?? 0));
  };
}

async function sleepLoops(runtime: SimRuntime, loops: number, each: number): Promise<void> {
  await Promise.all(
    Array.from({ length: loops }, async (_, i) => {
      for (let n = 0; n < each; n++) await runtime.clock.sleep(1 + i / 7);
    }),
  );
}

function timerChain(runtime: SimRuntime, events: number): Promise<void> {
  return new Promise((resolve) => {
    let left = events;
    const next = (): void => {
      if (--left === 0) {
        resolve();
      } else {
        runtime.clock.setTimeout(next, 1);
      }
    };
    next();
  });
}

/** Runs five callers, each with its own server, which resembles the traffic of an idle Raft group. */
async function callLoops(runtime: SimRuntime, each: number, args: unknown, isAsync: boolean): Promise<void> {
  const network = new Network(runtime);
  const reply = [3, true, 0, 0];
  const ends = Array.from({ length: 5 }, (_, i) => {
    const service = makeService("Raft", { append: isAsync ? async () => reply : () => reply });
    network.addServer(`s${i}`, new Server(service));
    return network.makeEnd(`e${i}`, `s${i}`);
  });
  await Promise.all(
    ends.map(async (end) => {
      for (let n = 0; n < each; n++) await end.call("Raft.append", args);
    }),
  );
}

const heartbeat = [12, 3, 1001, 11, 1000, 0, []];
const append = [12, 3, 1001, 11, 1000, 0, [[11, 0, new Uint8Array(100)]]];

await measure("heap of 20: pop and push", 1_000_000, heapOfSize(20));
await measure("heap of 1,000: pop and push", 1_000_000, heapOfSize(1000));
for (const [name, message] of [
  ["heartbeat", heartbeat],
  ["append of 100 bytes", append],
  ["client's put", { op: "put", key: "some key", value: "some value or other", client: 12345678, request: 17 }],
] as const) {
  const bytes = encode(message);
  await measure(`encode ${name} (${bytes.length} bytes)`, 500_000, () => encode(message));
  await measure(`decode ${name}`, 500_000, () => decode(bytes));
}
await measureSimulation("simulate: timers without promises", 500_000, (runtime) => timerChain(runtime, 500_000));
await measureSimulation("simulate: sleeps, 20 at a time", 500_000, (runtime) => sleepLoops(runtime, 20, 25_000));
await measureSimulation("reliable call of a heartbeat, synchronous handler", 250_000, (r) =>
  callLoops(r, 50_000, heartbeat, false),
);
await measureSimulation("reliable call of a heartbeat, async handler", 250_000, (r) =>
  callLoops(r, 50_000, heartbeat, true),
);
await measureSimulation("reliable call of an append of 100 bytes", 250_000, (r) => callLoops(r, 50_000, append, false));
