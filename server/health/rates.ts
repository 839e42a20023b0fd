// Computes throughput and latency from two samples of the nodes' statuses. The dashboard shares this module with
// `kvraft status --watch`, so it must not use Node.js APIs.

import { shell } from "../../runtime/index.js";
import { LATENCY_STEPS_MS } from "../protocol/latency.js";
import type { GroupStatus, Sample } from "../protocol/status.js";

export interface Load {
  readonly perSecond: number;
  /** The median latency, or null if no operation completed. */
  readonly p50Ms: number | null;
  readonly p99Ms: number | null;
}

export interface NodeView {
  readonly id: number;
  readonly address: string;
  readonly group: GroupStatus | null;
  /** The number of committed entries that this node has not applied yet, or null if it did not reply. */
  readonly lag: number | null;
  readonly trouble: string | null;
}

/** The state of one group across the cluster at one moment. */
export interface GroupView {
  readonly leader: number | null;
  readonly term: number;
  readonly nodes: readonly NodeView[];
}

export function viewOf(samples: readonly Sample[], name: string): GroupView {
  const groups = samples.map(({ status }) => status?.groups[name] ?? null);
  const committed = Math.max(0, ...groups.map((group) => group?.commitIndex ?? 0));
  const term = Math.max(0, ...groups.map((group) => group?.term ?? 0));
  const leader = groups.findIndex((group) => group?.role === "leader" && group.term === term && group.failure === null);
  return {
    leader: samples[leader]?.id ?? null,
    term,
    nodes: samples.map(({ id, address, error }, i) => {
      const group = groups[i] ?? null;
      const lag = group && committed - group.appliedIndex;
      return { id, address, group, lag, trouble: error ?? group?.failure ?? null };
    }),
  };
}

/** Returns the throughput and latency over all nodes between two samples that are `seconds` apart. */
export function loadBetween(
  before: readonly Sample[],
  after: readonly Sample[],
  { group, kind, seconds }: { group: string; kind: "reads" | "writes"; seconds: number },
): Load {
  const counts = new Array<number>(LATENCY_STEPS_MS.length + 1).fill(0);
  let operations = 0;
  for (const { id, status } of after) {
    const now = status?.groups[group]?.answered?.[kind];
    const earlier = before.find((sample) => sample.id === id)?.status;
    // Skip a node without an earlier sample, because its counters may cover hours.
    if (now === undefined || !earlier) continue;
    const isSameRun = earlier.pid === status?.pid && earlier.uptimeMs <= status.uptimeMs;
    const then = isSameRun ? earlier.groups[group]?.answered?.[kind] : undefined;
    operations += now.operations - (then?.operations ?? 0);
    for (const [step, count] of now.latencies.entries()) {
      counts[step] = (counts[step] as number) + count - (then?.latencies[step] ?? 0);
    }
  }
  return { perSecond: operations / seconds, p50Ms: quantile(counts, 0.5), p99Ms: quantile(counts, 0.99) };
}

/** Estimates a quantile from a histogram, with linear interpolation within a bucket. */
function quantile(counts: readonly number[], fraction: number): number | null {
  const total = counts.reduce((sum, count) => sum + count, 0);
  if (total === 0) return null;
  let left = total * fraction;
  for (const [step, count] of counts.entries()) {
    const from = LATENCY_STEPS_MS[step - 1] ?? 0;
    const to = LATENCY_STEPS_MS[step] ?? from;
    if (count >= left) return from + (to - from) * (left / count);
    left -= count;
  }
  return LATENCY_STEPS_MS.at(-1) as number;
}

/** Returns a command line that transfers leadership of a group. It lists the nodes, so it works from any folder. */
export function transferCommand(samples: readonly Sample[], group: string): string {
  const nodes = samples.map(({ id, address }) => `${id}=${address}`).join(",");
  return shell`npx kvraft transfer ${group === "kv" ? [] : ["--group", group]} --nodes ${nodes}`;
}
