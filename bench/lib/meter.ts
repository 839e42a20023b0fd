// The meter of the benchmark `scale`. It measures the CPU time and the longest pause of operations, on nodes that run
// probe.ts.

import { setTimeout as sleep } from "node:timers/promises";

import { ownCpuMicros } from "./figures.js";
import { ask } from "./goals.js";
import type { Nodes } from "./nodes.js";

export interface Cost {
  /** The CPU time of one operation on all nodes together. */
  readonly nodeMicros: number;
  readonly clientMicros: number;
  /** The longest pause of any node since the previous measurement, so setup and warm-up count too. */
  readonly pauseMs: number;
}

const WARM_UP_FRACTION = 1 / 4;
/** The nodes are idle if together they use less than IDLE_CORES for IDLE_MS. */
const IDLE_MS = 100;
const IDLE_CORES = 0.2;
const MAX_SETTLE_MS = 3000;

export class Meter {
  /** The costs by the name of the operation, in the order of measurement. */
  readonly costs = new Map<string, Cost>();
  /** `repeat` runs for this long, its warm-up included. */
  readonly repeatMs: number;
  readonly #nodes: Nodes;
  readonly #ms: number;

  constructor(nodes: Nodes, ms: number) {
    this.#nodes = nodes;
    this.#ms = ms;
    this.repeatMs = ms * (1 + WARM_UP_FRACTION);
  }

  /** Measures a steady load after a warm-up. `run` works for `ms` and returns its number of operations. */
  async repeat(name: string, run: (ms: number) => Promise<number>): Promise<void> {
    await run(this.#ms * WARM_UP_FRACTION);
    const before = await this.#cpu();
    const operations = await run(this.#ms);
    await this.#record(name, operations, before, await this.#cpu());
  }

  /** Measures work that cannot be repeated, including what the nodes do in the background after it. */
  async once<T>(name: string, operations: number, work: () => Promise<T>): Promise<T> {
    await this.#settle();
    return this.during(name, operations, work);
  }

  /** Measures like `once`, but begins without waiting for idle nodes. */
  async during<T>(name: string, operations: number, work: () => Promise<T>): Promise<T> {
    const before = await this.#cpu();
    const result = await work();
    await this.#record(name, operations, before, await this.#settle());
    return result;
  }

  async #record(name: string, operations: number, before: CpuMicros, after: CpuMicros): Promise<void> {
    const pauses = await Promise.all(this.#nodes.ids.map((id) => ask(this.#nodes, id, "pause")));
    this.costs.set(name, {
      nodeMicros: (after.nodes - before.nodes) / operations,
      clientMicros: (after.client - before.client) / operations,
      pauseMs: Math.max(...pauses.map(({ ownMs }) => ownMs)),
    });
  }

  async #cpu(): Promise<CpuMicros> {
    const spent = await Promise.all(this.#nodes.ids.map((id) => ask(this.#nodes, id, "cpu")));
    return { nodes: spent.reduce((sum, micros) => sum + micros), client: ownCpuMicros() };
  }

  /** Waits until the nodes are idle, and returns the CPU time at which they became so. */
  async #settle(): Promise<CpuMicros> {
    let last = await this.#cpu();
    for (let waitedMs = 0; waitedMs < MAX_SETTLE_MS; waitedMs += IDLE_MS) {
      await sleep(IDLE_MS);
      const now = await this.#cpu();
      if (now.nodes - last.nodes < IDLE_CORES * IDLE_MS * 1000) break;
      last = now;
    }
    return last;
  }
}

interface CpuMicros {
  readonly nodes: number;
  readonly client: number;
}
