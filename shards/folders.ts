// Chooses the shard of a key. Only the key's folder counts (the part before its first "/"), so that a lock's wait
// queue, a prefix and a transaction within one folder stay in one store with one sequence of revisions.

import { hashString } from "../runtime/index.js";
import { JOBS, LOCKS, toByteString } from "../kvraft/internal.js";

/** Returns the index at which a key's folder begins. The keys of locks and jobs belong to the folder of their name. */
function startOf(key: string): number {
  // Every routed call runs this check, and comparing one character is several times faster than `startsWith`.
  if (key[0] === LOCKS[0] && key.startsWith(LOCKS)) return LOCKS.length;
  return key[0] === JOBS[0] && key.startsWith(JOBS) ? JOBS.length : 0;
}

/**
 * Returns the folder of a key: the text before its first "/", or the whole key. A leading "locks/" or "every/" is
 * skipped.
 * @example
 * folderOf("acme/orders/7"); // "acme"
 * folderOf("locks/acme/billing/k3"); // "acme"
 */
export function folderOf(key: string): string {
  const start = startOf(key);
  const end = key.indexOf("/", start);
  return end < 0 ? key.slice(start) : key.slice(start, end);
}

/** Returns whether all keys with this prefix are in one folder. */
export function isWithinFolder(prefix: string): boolean {
  return prefix.includes("/", startOf(prefix));
}

/**
 * Returns the shard of a folder among `count` shards.
 * @inline
 */
export type ShardOf = (folder: string, count: number) => number;

/**
 * The default `ShardOf`: the 32-bit FNV-1a hash of the folder's bytes, modulo the number of shards. Stored data depends
 * on it.
 */
export const hashFolder: ShardOf = (folder, count) => hashString(toByteString(folder)) % count;

/** Returns the shard of a key in a store with `count` shards. */
export function shardOf(key: string, count: number): number {
  return hashFolder(folderOf(key), count);
}
