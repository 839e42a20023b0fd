// The leak check at the end of a simulated run. Once all clients are done, no server may keep pending entries, leases,
// watches, calls, old snapshots or an oversized log.

import type { KvMachine } from "./machine.js";
import { effectiveKv } from "../plan/node-limits.js";
import { scaleWriteCount } from "../plan/scale.js";
import type { Plan } from "../plan/plan.js";

/** The allowance for what a log holds besides writes: sessions, no-ops and the term. */
const SPARE_BYTES = 1000;
/** The most that a no-op or a list of members takes in the log. */
const CONTROL_BYTES = 60;
/** The approximate log size of a worker's transaction. */
const TRANSACTION_BYTES = 300;
/**
 * A write of a scale load (a bulk workload, see plan/scale.ts) takes about this much. A clerk may send all of them in
 * one entry.
 */
const WRITE_BYTES = 30;

/** The leak check: describes a resource that is still held although all clients are done, or returns null. */
export function leftOver(machines: readonly KvMachine[], plan: Plan): string | null {
  for (const machine of machines) {
    const problem = leftIn(machine, plan);
    if (problem !== null) return `server ${machine.number} ${problem}`;
  }
  return null;
}

function leftIn({ host, kv, snapshotFiles, storage }: KvMachine, plan: Plan): string | null {
  if (kv === null || storage === null) return "is down";
  const { bytes: storeBytes, keys, leases, pendingBytes, pendingEntries, watchers } = kv.status();
  const { limits = [] } = effectiveKv(plan);
  const isTooLarge = limits.every((most) => keys > most.keys) || limits.every((most) => storeBytes > most.stateBytes);
  if (limits.length > 0 && isTooLarge) return `holds ${keys} keys and ${storeBytes} bytes, more than any server allows`;
  if (pendingEntries > 0 || pendingBytes !== 0) {
    return `waits for ${pendingEntries} entries, and counts ${pendingBytes} bytes of them`;
  }
  if (leases > 0) return `has ${leases} leases without keys`;
  // The watches of clients that vanished without closing them expire after a while.
  if (watchers > 0) return `keeps ${watchers} watches`;
  const [call] = host.handling;
  if (call !== undefined) return `is not done: ${call.describe()}`;
  // After a disk failure, old files are not removed until the next start.
  const kept = withoutLastTransfer(snapshotFiles, storage.stats().snapshotIndex);
  if (kept.length > 1 && storage.stats().health !== "failed") return `has kept ${kept.join(" and ")}`;
  const bytes = kv.raft.stateSize();
  // A snapshot ends at a command, so the no-ops and member changes after the last one stay in the log until the next
  // command.
  const trailing = plan.members === undefined ? 0 : kv.raft.status().lastIndex - kv.lastApplied;
  const most = mostLogBytes(plan, storage.stats().snapshotBytes) + trailing * CONTROL_BYTES;
  return bytes > most ? `has a log of ${bytes} bytes, where ${most} would do` : null;
}

/** Leaves out the file of one unfinished transfer, which stays until the next one, or until a snapshot covers it. */
function withoutLastTransfer(files: readonly string[], snapshotIndex: number): readonly string[] {
  const partial = files.findLast((name) => {
    const [, index] = /^snapshot-(\d+)\.data\.tmp$/.exec(name) ?? [];
    return Number(index) > snapshotIndex;
  });
  return files.filter((name) => name !== partial);
}

/**
 * Returns the maximum log size. A log may exceed its limit by the latest writes, and in proportion to a snapshot's
 * size.
 */
function mostLogBytes(plan: Plan, snapshotBytes: number): number {
  const { clients, faults, nodes, workers } = plan;
  const kv = effectiveKv(plan);
  // Writes that arrive during a snapshot stay in the log, so a slow snapshot leaves its size unbounded.
  if (kv.maxRaftState < 0 || kv.snapshotPartMs !== undefined) return Infinity;
  const most = Math.max(workers === undefined ? 0 : TRANSACTION_BYTES, scaleWriteCount(plan) * WRITE_BYTES);
  const largest = Math.max(most, ...clients.flatMap(({ operations }) => operations.map(({ bytes = 0 }) => bytes)));
  // A node's log grows by the size of the last snapshot before the next one begins, and further while that is taken.
  const part = nodes === true ? 2 : 1.5;
  // Up to a snapshot's size of entries is retained for a lagging server. Most of them may stay until more writes
  // arrive.
  const behind = faults.length > 0 ? snapshotBytes : 0;
  return part * Math.max(kv.maxRaftState, snapshotBytes) + behind + 2 * largest + SPARE_BYTES;
}
