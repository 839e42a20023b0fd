// Saves and destroys sessions, so that a slow request cannot bring a destroyed session back.
//
// The libraries call `set` both for a new session and for one that they loaded before a logout. So `destroy` leaves a
// *marker*:
//
//   sessions/abc              the session
//   sessions/abc/%destroyed   its marker: empty, or "reused" once a new session has been saved under the id
//
// A new session is always saved. Any other has an origin (session-origins.ts). If there is a marker, that session is
// saved only while its key is older than its origin, which shows that no logout has deleted the key since. The marker
// outlasts the reuse of its id, because release 0.14.0 refuses a save just while there is one.
//
// Both keys have the same folder, so one `compare` covers them in a sharded store too. No name maps to a marker's key
// (prefixed-keys.ts), so `all`, `length` and `clear` skip markers.
//
// A program's wrapper may change the keys or values of `put`, `delete` and `entry`, and `compare` would bypass it. So
// a wrapped Clerk looks for the marker before and after its write, and takes the write back if a logout came between.
// Its reads look for the marker too, which hides the session meanwhile.
//
// All functions take keys from `PrefixedKeys.keepOpen`, and send their first call at once, which keeps the calls in
// order.

import type { Comparison, Entry, TxnOp } from "../kvraft/internal.js";
import { hasCode, isOutage } from "./error-codes.js";
import type { PrefixedKeys } from "./prefixed-keys.js";
import type { Origin, Revision } from "./session-origins.js";
import { asReused } from "./stored-session.js";

/** A day, which outlasts any request. */
const MARKER_TTL_MS = 86_400_000;

const ENDED = "";
const REUSED = "reused";

export interface Save {
  readonly id: string;
  readonly text: string;
  readonly ttlMs: number;
}

const markerOf = (keys: PrefixedKeys, id: string): string => `${keys.keyOf(id)}/%destroyed`;

function putOf(keys: PrefixedKeys, { id, text, ttlMs }: Save): TxnOp {
  return ["put", keys.keyOf(id), text, { ttlMs: Math.ceil(ttlMs) }];
}

/** Stores a new session, and returns the revision of its origin. */
export async function saveNewSession(keys: PrefixedKeys, save: Save): Promise<number> {
  if (keys.isWrapped) return await saveNewThroughWrapper(keys, save);

  const marker = markerOf(keys, save.id);
  const reuse: TxnOp[] = [
    putOf(keys, { ...save, text: asReused(save.text) }),
    ["put", marker, REUSED, { ttlMs: MARKER_TTL_MS }],
  ];
  const { revision } = await keys.use((clerk) =>
    clerk.compare([[marker, "version", "=", 0]], [putOf(keys, save)], reuse, keys.limits),
  );
  return revision;
}

/** Stores a session unless it has been destroyed since the revision `origin`, and returns whether it did. */
export async function saveSession(keys: PrefixedKeys, save: Save, origin: Revision): Promise<boolean> {
  if (keys.isWrapped) return await saveThroughWrapper(keys, save, origin);

  const key = keys.keyOf(save.id);
  const marker = markerOf(keys, save.id);
  const putIf = async (...comparisons: Comparison[]): Promise<boolean> =>
    (await keys.use((clerk) => clerk.compare(comparisons, [putOf(keys, save)], [], keys.limits))).ok;
  if (await putIf([marker, "version", "=", 0])) return true;
  return await putIf(
    [marker, "value", "!=", ENDED],
    [key, "version", "!=", 0],
    [key, "created", "<", (await origin) + 1],
  );
}

/** Returns whether `entry` holds a later session than that of the revision `origin`, which a logout has ended. */
export async function isSuccessor(keys: PrefixedKeys, id: string, entry: Entry, origin: Origin): Promise<boolean> {
  if (origin === "new" || origin === "unknown") return false;
  return entry.created > (await origin) && (await readMarker(keys, id)) !== null;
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
  return Promise.all([reading, readMarker(keys, id)]).then(([entry, marker]) =>
    marker?.value === ENDED ? null : entry,
  );
}

/** The error for a save that comes too late. `@fastify/session` requires this code. */
export function sessionEnded(): Error {
  const message =
    "the session has expired, or was destroyed or regenerated; begin a new session, or in a test, delete the store's prefix";
  return Object.assign(new Error(message), { code: "ENOENT" });
}

/** The error for data of unknown origin, which may or may not precede the logout. */
export function idEnded(): Error {
  const message =
    "a session with this id was destroyed within the last day, and this data may be from before that; " +
    "if it is new, save it under a new random id, or in a test, delete the store's prefix";
  return Object.assign(new Error(message), { code: "ENOENT" });
}

function readMarker(keys: PrefixedKeys, id: string): Promise<Entry | null> {
  return keys.use((clerk) => clerk.entry(markerOf(keys, id), keys.limits));
}

function putMarker(keys: PrefixedKeys, id: string, value: string): Promise<void> {
  return keys.use((clerk) => clerk.put(markerOf(keys, id), value, { ...keys.limits, ttlMs: MARKER_TTL_MS }));
}

async function replaceByMarker(keys: PrefixedKeys, id: string): Promise<void> {
  const key = keys.keyOf(id);
  const writes: TxnOp[] = [
    ["delete", key],
    ["put", markerOf(keys, id), ENDED, { ttlMs: MARKER_TTL_MS }],
  ];
  await keys.use((clerk) => clerk.compare([[key, "version", "!=", 0]], writes, [], keys.limits));
}

/** After a write, an outage must not fail its save. Reads hide a destroyed session in any case. */
function ignoreOutage(error: unknown): null {
  if (isOutage(error) || hasCode(error, "CLOSED", "STOPPED")) return null;
  throw error;
}

async function saveNewThroughWrapper(keys: PrefixedKeys, { id, text, ttlMs }: Save): Promise<number> {
  await keys.put(id, text, ttlMs);
  const marker = await readMarker(keys, id).catch(ignoreOutage);
  // Any marker that appears from now on follows this save.
  if (marker === null) return 0;
  const entry = await keys.entry(id);
  // A logout has followed this save.
  if (entry === null || (marker.value === ENDED && entry.modified < marker.modified)) return 0;
  if (asReused(text) !== text) await keys.put(id, asReused(text), ttlMs);
  if (marker.value === ENDED) await putMarker(keys, id, REUSED);
  return entry.modified;
}

async function saveThroughWrapper(keys: PrefixedKeys, { id, text, ttlMs }: Save, origin: Revision): Promise<boolean> {
  const hasEnded = async (): Promise<boolean> => {
    const marker = await readMarker(keys, id);
    if (marker === null) return false;
    const entry = await keys.entry(id);
    return marker.value === ENDED || entry === null || entry.created > (await origin);
  };
  if (await hasEnded()) return false;
  await keys.put(id, text, ttlMs);
  if ((await hasEnded().catch(ignoreOutage)) !== true) return true;
  await keys.delete(id);
  return false;
}

async function destroyThroughWrapper(keys: PrefixedKeys, id: string): Promise<void> {
  const existed = await keys.delete(id);
  if (!existed) return;
  await putMarker(keys, id, ENDED);
  // A save may have come between the delete and the marker.
  await keys.delete(id);
}
