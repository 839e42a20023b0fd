// Writes and parses a *claim*: the part of a lock waiter's key that says which process has put it, so that the command
// line can show who holds or awaits a lock.
//
// The key's name is "ID@HOST:PID:TIME", and for a semaphore ":PERMITS" follows. The key's value cannot hold the claim,
// because an election publishes that value to its observers. A wait queue is ordered by the creation revisions of its
// keys and not by their names, so a claim does not affect who gets the lock.

import { timeOfDay, type Runtime } from "../../../runtime/index.js";

/** A process's request for a lock. */
export interface Claim {
  readonly host: string;
  readonly pid: number;
  /** The time of the request by that process's clock, in milliseconds since 1970. */
  readonly sinceMs: number;
  readonly permits: number;
}

const MAX_HOST_LENGTH = 64;
const CLAIM = /@([\w.-]+):(\d{1,10}):(\d{1,15})(?::(\d{1,16}))?$/;

/** Returns what follows the random id of a new key. It is empty if the runtime has no host name, as in a simulation. */
export function claimSuffix(runtime: Runtime, permits: number): string {
  const { hostname, pid = 0 } = runtime;
  if (!hostname) return "";
  // A slash would move the key into another queue.
  const host = hostname.slice(0, MAX_HOST_LENGTH).replace(/[^\w.-]/g, "_");
  const claim = `@${host}:${pid}:${timeOfDay(runtime)}`;
  return permits === 1 ? claim : `${claim}:${permits}`;
}

/** Returns null for a key without a claim, such as one of an etcd client, or one that release 0.2.0 stored. */
export function claimOf(key: string): Claim | null {
  const [, host, pid, sinceMs, permits = 1] = CLAIM.exec(key) ?? [];
  return host === undefined ? null : { host, pid: Number(pid), sinceMs: Number(sinceMs), permits: Number(permits) };
}
