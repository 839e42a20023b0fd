// The keys and values of the many-keys benchmark. etcd/many-keys.go has the same ones.

import type { Clerk } from "../../../kvraft/index.js";

/** This many single puts are in flight. */
export const CALLERS = 256;
/** This is etcd's default limit on the operations of a transaction. */
const PUTS_PER_TRANSACTION = 128;
const TRANSACTIONS_IN_FLIGHT = 8;
const VALUE_BYTES = 100;
const DAY_MS = 86_400_000;

/**
 * The puts with the numbers from `from` up to `to`. Put n writes key n modulo `keys`, so it overwrites from `keys` on.
 */
export interface Puts {
  readonly from: number;
  readonly to: number;
  readonly keys: number;
  /** Whether many puts share a transaction, which fills a store faster. */
  readonly isBulk: boolean;
  readonly hasTtl: boolean;
}

/** The finalizer of MurmurHash3. Keys that are spread evenly instead would make all pages of a B-tree split at once. */
function hash(n: number): number {
  n = Math.imul(n ^ (n >>> 16), 0x85ebca6b);
  n = Math.imul(n ^ (n >>> 13), 0xc2b2ae35);
  return (n ^ (n >>> 16)) >>> 0;
}

const HEX_BYTES = Array.from({ length: 256 }, (_, byte) => byte.toString(16).padStart(2, "0"));
/** A table is several times faster than `toString(16)`, and the load shares its cores with the server. */
const hex = (n: number): string =>
  `${HEX_BYTES[n >>> 24]}${HEX_BYTES[(n >>> 16) & 255]}${HEX_BYTES[(n >>> 8) & 255]}${HEX_BYTES[n & 255]}`;

/** Returns a key of 30 bytes. The order of the keys is unrelated to their numbers. */
export const keyOf = (n: number): string => `web/sessions/${hex(hash(n))}/${hex(n)}`;

export const valueOf = (put: number): string => hex(put).padEnd(VALUE_BYTES, "v");

/** Returns one to two days, so that the deadlines are in random order too, and none passes during a run. */
export const ttlMsOf = (put: number): number => DAY_MS + (hash(~put) % DAY_MS);

/** Makes the puts in a closed loop. Resolves to the duration of the slowest call in milliseconds. */
export async function putWith(clerk: Clerk, { from, to, keys, isBulk, hasTtl }: Puts): Promise<number> {
  const lifetimeOf = (put: number): { ttlMs: number } | undefined => (hasTtl ? { ttlMs: ttlMsOf(put) } : undefined);
  let next = from;
  let slowestMs = 0;
  const call = (first: number, end: number): Promise<void> => {
    if (!isBulk) return clerk.put(keyOf(first % keys), valueOf(first), lifetimeOf(first));
    return clerk.transaction((tx) => {
      for (let put = first; put < end; put++) tx.put(keyOf(put % keys), valueOf(put), lifetimeOf(put));
    });
  };
  const caller = async (): Promise<void> => {
    while (next < to) {
      const begun = performance.now();
      const first = next;
      next = Math.min(to, first + (isBulk ? PUTS_PER_TRANSACTION : 1));
      await call(first, next);
      slowestMs = Math.max(slowestMs, performance.now() - begun);
    }
  };
  await Promise.all(Array.from({ length: isBulk ? TRANSACTIONS_IN_FLIGHT : CALLERS }, caller));
  return slowestMs;
}
