// The random ids that a Clerk chooses: those of leases, and the names of lock waiters and of a job's processes.

import { randomBytes, type Random, type Runtime } from "../../runtime/index.js";

/** An ordinary lease id has 52 random bits: 4 from the first of these bytes, and 8 from each other one. */
const LEASE_BYTES = 7;
/** Ordinary ids range from 1 to this number. The safe integers above it are for local leases; see `newLocalLeaseId`. */
const MAX_ORDINARY_ID = 2 ** 52;

/** Generates an unguessable lease id, because a client that knows the id can attach keys to the lease. */
export function newLeaseId(runtime: Runtime): number {
  const bytes = randomBytes(runtime, LEASE_BYTES);
  let number = (bytes[0] as number) % 16;
  for (let i = 1; i < LEASE_BYTES; i++) number = number * 256 + (bytes[i] as number);
  return number + 1;
}

/** Generates ten random letters and digits. Two small numbers convert to a string faster than one large number. */
export function randomName(random: Random): string {
  // These are the smallest and the largest number with five digits in base 36.
  const half = (): string => random.int(36 ** 4, 36 ** 5 - 1).toString(36);
  return half() + half();
}

/**
 * Generates the id of a *local* lease: one whose holder runs in the same process as the store (`openStore`). After a
 * restart, the store revokes such leases, because their holder is gone.
 *
 * The id lies above those of `newLeaseId`. Nothing else marks the lease as local, so every cluster version can store
 * it.
 */
export function newLocalLeaseId(runtime: Runtime): number {
  // The largest sum is 2 ** 53, which is one more than the largest safe integer.
  return Math.min(MAX_ORDINARY_ID + newLeaseId(runtime), Number.MAX_SAFE_INTEGER);
}

/** Whether the id is in the range of `newLocalLeaseId`. A bigint is not: only a client of etcd's API chooses those. */
export function isLocalLeaseId(id: number | bigint): boolean {
  return typeof id === "number" && id > MAX_ORDINARY_ID;
}

/** The id of a worker's lease leaves this remainder. It has 42 random bits, and nothing else marks such a lease. */
const WORKER_MODULUS = 1024;
const WORKER_REMAINDER = 1;

/** Changes a new id so that it shows whether its lease is that of a queue's worker. */
export function markLeaseId(id: number, isOfWorker: boolean): number {
  if (isOfWorker) return id - (id % WORKER_MODULUS) + WORKER_REMAINDER;
  return isWorkerLeaseId(id) ? id + 1 : id;
}

export function isWorkerLeaseId(id: number): boolean {
  return id % WORKER_MODULUS === WORKER_REMAINDER;
}
