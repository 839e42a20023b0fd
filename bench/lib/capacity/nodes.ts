// Starts and waits for the server processes of the benchmarks `capacity` and `many-keys`.

import { readdirSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

import type { Child } from "../../../tools/launcher/index.js";
import { Nodes, PROBE, type ArgumentsOf } from "../nodes.js";
import { PROGRAM } from "../package.js";

const POLL_MS = 20;
export const REST_MS = 3000;
export const SLOW_CALL = { timeoutMs: 1_800_000 };

/**
 * Prepares nodes that run ../probe.ts, which reports their pauses, and have Node's default heap. `nodeFlags` are
 * further flags for Node.js itself.
 */
export function prepareNodes(
  folder: string,
  count: number,
  argumentsOf: ArgumentsOf,
  nodeFlags: readonly string[] = [],
): Promise<Nodes> {
  return Nodes.prepare(PROGRAM, folder, count, argumentsOf, ["--import", PROBE, ...nodeFlags]);
}

/** Waits until a node has finished the snapshot that it is writing, if any. */
export async function untilRested(nodes: Nodes, id: number): Promise<void> {
  do await sleep(REST_MS);
  while (readdirSync(join(nodes.dataOf(id), "kv")).some((name) => name.endsWith(".tmp")));
}

/** Repeats `read` until it succeeds. Throws if the server exits first. */
export async function untilAnswers(server: Child, read: () => Promise<unknown>): Promise<void> {
  while (server.isRunning) {
    try {
      await read();
      return;
    } catch {
      await sleep(POLL_MS);
    }
  }
  throw new Error(`the server has ended (${await server.ended})\n${server.tail}`);
}

/** Shows the progress of a run, which takes minutes, and returns `figures`. */
export function report<T>(what: string, figures: T): T {
  const rounded = (_: string, value: unknown): unknown => (typeof value === "number" ? Math.round(value) : value);
  console.error(`${Math.round(performance.now() / 1000)} s: ${what} ${JSON.stringify(figures, rounded)}`);
  return figures;
}
