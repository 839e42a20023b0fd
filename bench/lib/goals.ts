// The table in which a benchmark prints each figure beside its goal, and helpers that read figures from running nodes.

import type { GroupStatus, KvClient, NodeStatus } from "../../server/index.js";
import { call } from "./capacity/ipc.js";
import { markdownTable } from "./figures.js";
import type { Readings, Measure } from "./probe.js";
import { isLeader, type Nodes } from "./nodes.js";

/** A measured figure and its goal. */
export interface Finding {
  readonly what: string;
  readonly found: string;
  readonly goal: string;
  /** Whether the goal is met, or null if there is no goal. */
  readonly holds: boolean | null;
}

export function finding(what: string, found: string, goal = "", holds: boolean | null = null): Finding {
  return { what, found, goal, holds };
}

export function findingsTable(findings: readonly Finding[]): string {
  const words = (holds: boolean | null): string => (holds === null ? "" : holds ? "yes" : "NO");
  const rows = findings.map(({ what, found, goal, holds }) => [what, found, goal, words(holds)]);
  return markdownTable([["what", "measured", "goal", "holds"], ...rows]);
}

export const MB = 1e6;
export const megabytes = (bytes: number): string => `${(bytes / MB).toFixed(bytes < 10 * MB ? 1 : 0)} MB`;

/** Requests a reading from the probe in a node's process; see probe.ts. */
export function ask<Q extends Measure>(nodes: Nodes, id: number, measure: Q): Promise<Readings[Q]> {
  return call(nodes.process(id), measure);
}

export const storeOf = (status: NodeStatus): GroupStatus => status.groups["kv"] as GroupStatus;

/** Runs `load`, and returns its result with the number of terms that began meanwhile. */
export async function countElections<T>(
  nodes: Nodes,
  client: KvClient,
  load: () => Promise<T>,
): Promise<{ readonly result: T; readonly elections: number }> {
  const term = async (): Promise<number> => storeOf(await nodes.until(client, isLeader)).term;
  const before = await term();
  const result = await load();
  return { result, elections: (await term()) - before };
}
