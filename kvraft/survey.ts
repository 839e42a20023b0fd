// The results of the queries `sizes` and `leases`, with which the command line surveys a store: it pages through the
// sizes of the keys, or through the leases. Each page shows the latest revision, so no compaction can interrupt a
// survey. A key or lease that stays unchanged meanwhile appears exactly once. The exception is a lease without keys,
// which may appear more than once.

import type { Int64 } from "./etcd-commands.js";

/**
 * `next` is the cursor of the following page, or null after the last one. Only the server knows what a cursor means.
 */
export type SurveyPage<Row> = readonly [next: string | number | null, rows: readonly Row[]];

/** `bytes` counts the key and its value. `memoryBytes` adds the overhead, as the limit of the store does. */
export type SizeRow = readonly [key: string, bytes: number, memoryBytes: number];

/**
 * A lease that can hold many keys, unlike the lease behind a single key's TTL. `keys` and `firstKey` cover only the
 * query's prefix.
 */
export type SharedLeaseRow = readonly [
  id: Int64,
  ttlMs: number,
  remainingMs: number,
  keys: number,
  firstKey: string | null,
  owner: string | null,
];

/** The first cursor of a walk over the keys. */
export const FIRST_KEY = "";
/**
 * The first cursor of a walk over the leases without keys. That cursor is a position in the server's array of leases,
 * and counts down, so it starts as high as possible.
 */
export const FIRST_EMPTY_LEASE = Number.MAX_SAFE_INTEGER;
