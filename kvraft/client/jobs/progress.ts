// The stored progress of a periodic job (`Clerk.every`), in two keys under the job's prefix.
//
// `.last` holds the start of the last period that is done, as a decimal number. `.schedule` adds the schedule and the
// next period, and repeats that number. Early releases stored only `.last`, and so does a job in a full store. So
// `.schedule` may be missing, or have another number.

import type { TxnOp } from "../compare.js";
import type { Schedule, StoredSchedule } from "./schedule.js";
import { fieldsOf, isStoreFull, isTime, type JobStore } from "./store.js";

/** What `.schedule` records to repair the work of wrong clocks (planner.ts). All are times on the job's clock. */
export interface ClockNotes {
  /** When the job was created, by its creator's clock. A repair drops it. */
  readonly originMs?: number | undefined;
  /** When the job was created, by a wall clock whose jump forward is still on probation. */
  readonly createdMs?: number | undefined;
  /** The last period that was done when the job went back to an earlier time. */
  readonly rewoundFromMs?: number | undefined;
}

export const NOTE_NAMES = ["originMs", "createdMs", "rewoundFromMs"] as const;

/** Where a job stands: the starts of the last period that is done, and of the next one. */
export interface Position extends ClockNotes {
  readonly lastMs: number;
  readonly nextMs: number;
}

/** A stored position. `nextMs` is missing if `.last` was stored alone, and `schedule` may then be unknown. */
export interface Progress extends ClockNotes {
  readonly lastMs: number;
  readonly nextMs?: number | undefined;
  readonly schedule?: StoredSchedule | undefined;
}

/** Whether a period has run since the job's creation. The period that contains the creation only counts as done. */
export function hasRun({ lastMs, originMs = -Infinity }: Progress): boolean {
  return lastMs > originMs;
}

/** Resolves to the version of `.last`, which is 0 if the key is absent, and to the progress, unless the job is new. */
export async function readProgress(
  { clerk, prefix }: JobStore,
  signal: AbortSignal,
): Promise<{ version: number; progress?: Progress }> {
  const [last, scheduleEntry] = await Promise.all([
    clerk.entry(`${prefix}.last`, { signal }),
    clerk.entry(`${prefix}.schedule`, { signal }),
  ]);
  const version = last?.version ?? 0;
  const lastMs = typeof last?.value === "string" && /^-?\d+$/.test(last.value) ? Number(last.value) : undefined;
  if (!isTime(lastMs)) return { version };

  const fields = fieldsOf(scheduleEntry);
  const { periodMs, offsetMs, cron, timeZone, nextMs, lastMs: repeatedLastMs } = fields;
  const fixed = isTime(periodMs) && periodMs > 0 && isTime(offsetMs) ? { periodMs, offsetMs } : undefined;
  const schedule = typeof cron === "string" && typeof timeZone === "string" ? { cron, timeZone } : fixed;
  if (repeatedLastMs === lastMs && isTime(nextMs)) {
    const notes = NOTE_NAMES.filter((name) => isTime(fields[name])).map((name) => [name, fields[name]]);
    return { version, progress: { ...(Object.fromEntries(notes) as ClockNotes), lastMs, nextMs, schedule } };
  }

  // `.last` was stored alone. Fixed periods are taken to be still in use if `lastMs` is the start of one of them.
  const isUnchanged = fixed !== undefined && (lastMs - fixed.offsetMs) % fixed.periodMs === 0;
  return { version, progress: { lastMs, schedule: isUnchanged ? fixed : undefined } };
}

/** Stores a position, unless `.last` has changed since it had this version. Returns its new version, or undefined. */
export async function writeProgress(
  { clerk, prefix }: JobStore,
  version: number,
  { stored }: Schedule,
  position: Position,
  signal: AbortSignal,
): Promise<number | undefined> {
  const write = async (...ops: TxnOp[]): Promise<number | undefined> => {
    const { results } = await clerk.compare([[`${prefix}.last`, "version", "=", version]], ops, [], { signal });
    // The first operation puts `.last`, and returns its new version. If the comparison failed, there are no results.
    return results[0] as number | undefined;
  };

  const last: TxnOp = ["put", `${prefix}.last`, String(position.lastMs)];
  try {
    return await write(last, ["put", `${prefix}.schedule`, JSON.stringify({ ...stored, ...position })]);
  } catch (error) {
    if (!isStoreFull(error)) throw error;
    // The store has no room for `.schedule`. Write `.last` alone, which the job cannot do without.
    return write(last);
  }
}
