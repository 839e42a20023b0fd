import { readdirSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";

import { Nodes, type ArgumentsOf } from "../nodes.js";

const PROGRAM = fileURLToPath(new URL("../../../tools/cli/main.js", import.meta.url));
const PROBE = new URL("../probe.js", import.meta.url).href;
export const REST_MS = 3000;
export const SLOW_CALL = { timeoutMs: 1_800_000 };

/** Prepares nodes that run the probe, and have Node's default heap. */
export function prepareNodes(folder: string, count: number, argumentsOf: ArgumentsOf): Promise<Nodes> {
  return Nodes.prepare(PROGRAM, folder, count, argumentsOf, ["--import", PROBE]);
}

/** Waits until a node has finished the snapshot that it is writing, if any. */
export async function untilRested(nodes: Nodes, id: number): Promise<void> {
  do await sleep(REST_MS);
  while (readdirSync(join(nodes.dataOf(id), "kv")).some((name) => name.endsWith(".tmp")));
}

/** Shows the progress of a run, which takes minutes, and returns `figures`. */
export function report<T>(what: string, figures: T): T {
  const rounded = (_: string, value: unknown): unknown => (typeof value === "number" ? Math.round(value) : value);
  console.error(`${Math.round(performance.now() / 1000)} s: ${what} ${JSON.stringify(figures, rounded)}`);
  return figures;
}
