// Saves and destroys sessions, so that a slow request cannot bring a destroyed session back.
//
// The libraries call `set` both for a new session and for one that they loaded before a logout. So `destroy` leaves a
// *marker*, and `set` writes only if there is none:
//
//   sessions/abc              the session
//   sessions/abc/%destroyed   its marker
//
// Both keys have the same folder, so one `compare` covers them in a sharded store too. No name maps to a marker's key
// (prefixed-keys.ts), so `all`, `length` and `clear` skip markers.
//
// A program's wrapper may change the keys or values of `put`, `delete` and `entry`, and `compare` would bypass it. So
// a wrapped Clerk writes first, and takes the write back if it then finds a marker. Its reads look for the marker too,
// which hides the session meanwhile.
//
// All functions take keys from `PrefixedKeys.keepOpen`, and send their first call at once, which keeps the calls in
// order.

import type { Entry, TxnOp } from "../kvraft/internal.js";
import { hasCode, isOutage } from "./error-codes.js";
import type { PrefixedKeys } from "./prefixed-keys.js";

/** A day, which outlasts any request. */
const MARKER_TTL_MS = 86_400_000;

const markerOf = (keys: PrefixedKeys, id: string): string => `${keys.keyOf(id)}/%destroyed`;

/** Stores a session unless it has been destroyed, and returns whether it did. */
export async function saveSession(keys: PrefixedKeys, id: string, text: string, ttlMs: number): Promise<boolean> {
  if (keys.isWrapped) return await saveThroughWrapper(keys, id, text, ttlMs);

  const key = keys.keyOf(id);
  const put: TxnOp = ["put", key, text, { ttlMs: Math.ceil(ttlMs) }];
  // A process that does not know markers may have saved the destroyed session again, so a refused save deletes it.
  const { ok } = await keys.use((clerk) =>
    clerk.compare([[markerOf(keys, id), "version", "=", 0]], [put], [["delete", key]], keys.limits),
  );
  return ok;
}

/** Deletes a session. Only one that exists leaves a marker, or anonymous logouts could fill the store. */
export async function destroySession(keys: PrefixedKeys, id: string): Promise<void> {
  try {
    await (keys.isWrapped ? destroyThroughWrapper(keys, id) : replaceByMarker(keys, id));
  } catch (error) {
    // A logout must work even if the marker does not fit. Such a store refuses the slow request's save too.
    if (!hasCode(error, "STORE_FULL", "DISK_FULL")) throw error;
    await keys.delete(id);
  }
}

/** Returns the result of `reading`, a read of the session's key, or null if that session counts as destroyed. */
export function unlessDestroyed(keys: PrefixedKeys, id: string, reading: Promise<Entry | null>): Promise<Entry | null> {
  if (!keys.isWrapped) return reading;
  return Promise.all([reading, hasMarker(keys, id)]).then(([entry, isDestroyed]) => (isDestroyed ? null : entry));
}

/** The error for a save that comes too late. `@fastify/session` requires this code. */
export function sessionEnded(): Error {
  const message = "the session has expired, or was destroyed or regenerated; begin a new session, with a new id";
  return Object.assign(new Error(message), { code: "ENOENT" });
}

async function hasMarker(keys: PrefixedKeys, id: string): Promise<boolean> {
  return (await keys.use((clerk) => clerk.entry(markerOf(keys, id), keys.limits))) !== null;
}

async function replaceByMarker(keys: PrefixedKeys, id: string): Promise<void> {
  const key = keys.keyOf(id);
  const writes: TxnOp[] = [
    ["delete", key],
    ["put", markerOf(keys, id), "", { ttlMs: MARKER_TTL_MS }],
  ];
  await keys.use((clerk) => clerk.compare([[key, "version", "!=", 0]], writes, [], keys.limits));
}

async function saveThroughWrapper(keys: PrefixedKeys, id: string, text: string, ttlMs: number): Promise<boolean> {
  await keys.put(id, text, ttlMs);
  // The write has happened, so an error of this read would mislead. Reads hide a destroyed session in any case.
  const isDestroyed = await hasMarker(keys, id).catch((error: unknown) => {
    if (isOutage(error) || hasCode(error, "CLOSED", "STOPPED")) return false;
    throw error;
  });
  if (!isDestroyed) return true;
  await keys.delete(id);
  return false;
}

async function destroyThroughWrapper(keys: PrefixedKeys, id: string): Promise<void> {
  const existed = await keys.delete(id);
  if (!existed) return;
  await keys.use((clerk) => clerk.put(markerOf(keys, id), "", { ...keys.limits, ttlMs: MARKER_TTL_MS }));
  // A save may have come between the delete and the marker.
  await keys.delete(id);
}
