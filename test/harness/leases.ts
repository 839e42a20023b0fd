// Plain views of a store's lease table.

import { fromByteString, type Granted, type KvStore } from "../../kvraft/internal.js";

/** Returns the terms of all leases, sorted by id. */
export function leaseRowsOf({ leases }: KvStore): (readonly [id: number, ttlMs: number, isDedicated: boolean])[] {
  const rows = Array.from(leases.each(), ({ id, ttlMs, isDedicated }) => [Number(id), ttlMs, isDedicated] as const);
  return rows.sort(([a], [b]) => a - b);
}

/** Returns a lease's keys as text, in order. */
export function keysOfLease(lease: Granted | undefined): string[] {
  return Array.from(lease?.keysFrom("") ?? [], fromByteString);
}
