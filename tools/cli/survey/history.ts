// The part of `kvraft usage` that reports the size of the history, the earlier revisions of the keys, which takes
// memory but belongs to no current key.

import { KvraftError, type Clock } from "../../../runtime/index.js";
import { bytes } from "../../../server/health/figures.js";
import { historyBytesOf, historyFindings, type Finding } from "../../../server/health/findings.js";
import { healthOf } from "../../../server/health/health.js";
import { Diagnoser, linesOf } from "../cluster/status-report.js";
import { isOfDirectory, type StoreContext } from "../store-options.js";

/** A node that is down must not hold up the command for its whole timeout. */
const STATUS_TIMEOUT_MS = 2000;

export interface HistoryUsage {
  /** The size for the whole store. It is null if a group has not reported its part. */
  readonly historyBytes: number | null;
  readonly findings: readonly Finding[];
}

export async function historyUsage(context: StoreContext, clock: Clock): Promise<HistoryUsage> {
  const { client, group, limits } = context;
  if (isOfDirectory(client)) return { historyBytes: (await client.ownerStatus(limits)).historyBytes, findings: [] };
  const timeoutMs = Math.min(limits.timeoutMs, STATUS_TIMEOUT_MS);
  const samples = await client.statusOfAll(timeoutMs).catch((error: unknown) => {
    if (error instanceof KvraftError) return [];
    throw error;
  });
  if (!samples.some(({ status }) => status?.groups[group]?.sharding?.hasMap)) {
    return { historyBytes: historyBytesOf(samples, group), findings: historyFindings(samples, group) };
  }

  // The findings concern a history that is kept without a limit for etcd's clients. A sharded store has no etcd port,
  // so only the sizes of its groups are needed.
  const diagnoser = new Diagnoser({ ...context, client }, clock);
  const { shardGroups } = await diagnoser.diagnose(healthOf(samples), timeoutMs, 0).finally(() => diagnoser.close());
  const sizes = shardGroups.flatMap(({ historyBytes }) => historyBytes ?? []);
  const isComplete = sizes.length > 0 && sizes.length === shardGroups.length;
  return { historyBytes: isComplete ? sizes.reduce((sum, size) => sum + size) : null, findings: [] };
}

/** Returns the lines below the tables, or none if there is no history to show. */
export function historyLines({ historyBytes, findings }: HistoryUsage): string[] {
  if (historyBytes === null || historyBytes === 0) return [];
  return ["", `history of the whole store: ${bytes(historyBytes)}`, ...findings.flatMap(linesOf)];
}
