/**
 * A session store for express-session.
 * @module
 */

import { callbackify, isDeepStrictEqual } from "node:util";

import { fromJson, MAX_TTL_MS, type Clerk, type Entry, type Transaction } from "../kvraft/internal.js";
import { integer, InvalidArgumentError, KvraftError } from "../runtime/index.js";
import { clerkSource } from "./clerk-source.js";
import { claimDefaultPrefix } from "./default-prefix.js";
import { ADAPTER_OPTIONS, prefixedKeys, wallClock, type AdapterOptions, type PrefixedKeys } from "./prefixed-keys.js";
import { SharedReads } from "./shared-reads.js";

export type { AdapterOptions };

/** The options of `sessionStore`. */
export interface SessionStoreOptions extends AdapterOptions {
  /** How long an unused session lasts if its cookie has no `maxAge`. Default: one day. */
  readonly ttlMs?: number;
  /**
   * Skips a renewal that would extend a session by less than this, unless half of its lifetime has passed. An unused
   * session can end that much earlier. Default: 0, so each request renews its session.
   */
  readonly minRenewalMs?: number;
}

/** The part of a session that the store reads. */
export interface StoredSession {
  readonly cookie: { readonly expires?: Date | string | false | null | undefined };
}

/** Receives the result of a call, as express-session expects it. */
export type Callback<T> = (error: unknown, result?: T) => void;

/** The methods of a store that express-session leaves optional. `sessionStore` has them all. */
export interface OptionalMethods {
  touch(id: string, session: StoredSession, callback?: Callback<void>): void;
  length(callback: Callback<number>): void;
  all(callback: Callback<Record<string, StoredSession>>): void;
  clear(callback?: Callback<void>): void;
}

const DAY_MS = 86_400_000;
/**
 * A key's expiry lags behind its cookie's by the latency of a call. The two count as equal if the lag is within both
 * this time and this fraction of the time left.
 */
const MAX_LAG_MS = 1000;
const MAX_LAG_FRACTION = 0.1;

/**
 * Returns a store that keeps each session as long as its cookie, by default under "sessions/". `expressSession` is the
 * module itself, because a store must extend its class `Store`.
 *
 * @example
 * import session from "express-session";
 * app.use(session({ secret, resave: false, saveUninitialized: false, store: sessionStore(session, clerk) }));
 *
 * @throws InvalidArgumentError
 */
export function sessionStore<Store extends object>(
  expressSession: { readonly Store: abstract new () => Store },
  clerk: Clerk | PromiseLike<Clerk>,
  options: SessionStoreOptions = {},
): Store & OptionalMethods {
  // A JavaScript caller may pass anything here.
  const given = expressSession as { readonly Store?: new () => Store } | undefined;
  const Base = given?.Store;
  if (typeof Base !== "function") {
    throw new InvalidArgumentError(
      "sessionStore needs the module express-session first; write sessionStore(session, clerk)",
    );
  }

  const known = [...ADAPTER_OPTIONS, "ttlMs", "minRenewalMs"];
  const source = clerkSource("sessionStore", clerk);
  const keys = prefixedKeys("sessionStore", source, options, { defaultPrefix: "sessions/", known });
  const { ttlMs = DAY_MS, minRenewalMs = 0 } = options;
  // `integer` returns a validator, which throws if the option is out of range.
  integer(1, MAX_TTL_MS, "milliseconds")(ttlMs, "ttlMs");
  integer(0, MAX_TTL_MS, "milliseconds")(minRenewalMs, "minRenewalMs");
  if (options.prefix === undefined) claimDefaultPrefix("sessionStore", keys);

  // While a session is being read and written, `reads` holds further reads of it back, and then sends one for them all.
  // So it must be told before each write:
  // - `beforeReplace` announces a put or delete. The held reads are sent first, so the write cannot overtake them.
  // - `beforeUpdate` announces a renewal of the TTL, which may overtake them.
  //
  // Below, `openKeys` are the same keys as `keys`, but stay usable while the Clerk closes (`PrefixedKeys.keepOpen`).
  const reads = new SharedReads();

  const get = async (id: string): Promise<StoredSession | null> => {
    const entry = await keys.keepOpen((openKeys) => reads.entry(openKeys, id));
    return entry && sessionOf(entry);
  };

  /**
   * Puts or deletes a session. If the Clerk is still a promise, earlier `get` calls have not reached `reads` yet. So
   * the write is announced inside `keys.use`, which waits for the Clerk and keeps the calls in order.
   */
  const replaceSession = <T>(id: string, write: () => Promise<T>): Promise<T> =>
    keys.use(() => {
      reads.beforeReplace(id);
      return write();
    });
  const set = async (id: string, session: StoredSession): Promise<void> => {
    const text = JSON.stringify(session);
    const leftMs = ttlOf(session, ttlMs);
    await replaceSession(id, () => keys.put(id, text, leftMs));
  };
  const destroy = async (id: string): Promise<void> => {
    await replaceSession(id, () => keys.delete(id));
  };

  const renew = async (openKeys: PrefixedKeys, id: string, leftMs: number): Promise<void> => {
    reads.beforeUpdate(id);
    await openKeys.use((openClerk) => openClerk.touch(openKeys.keyOf(id), leftMs, openKeys.limits));
  };

  /**
   * Renews only the TTL and the cookie. A slow request therefore cannot undo a later change of the session's data, or a
   * logout.
   */
  const touch = async (openKeys: PrefixedKeys, id: string, session: StoredSession): Promise<void> => {
    const leftMs = ttlOf(session, ttlMs);
    if (leftMs <= 0) return await destroy(id);

    // First renew the TTL. If every request renews, the renewal runs in parallel with the read of the session.
    // Otherwise the read decides whether a renewal is due.
    const alwaysRenews = minRenewalMs === 0;
    const reading = reads.entryUnlessReplaced(openKeys, id);
    const renewing = alwaysRenews ? renew(openKeys, id, leftMs) : undefined;
    const [entry] = await Promise.all([reading, renewing]);
    // Stop if the session is gone, or if a later call of this store has already replaced it.
    if (entry === null) return;
    if (!alwaysRenews && needsRenewal(entry, leftMs, minRenewalMs)) await renew(openKeys, id, leftMs);

    // Then store the cookie if its settings have changed, unless the stored session has changed since the read.
    if (!session.cookie) return;
    const stored = sessionOf(entry);
    if (isDeepStrictEqual(cookieSettingsOf(stored), cookieSettingsOf(session))) return;
    const putCookie = async (tx: Transaction): Promise<void> => {
      if ((await tx.get(entry.key)) !== entry.value) return;
      tx.put(entry.key, JSON.stringify({ ...stored, cookie: session.cookie }), { ttlMs: leftMs });
    };
    await openKeys.use((openClerk) => openClerk.transaction(putCookie, openKeys.limits));
  };

  return Object.assign(new Base(), {
    get: (id: string, done: Callback<StoredSession | null>) => reply(get(id), done),
    set: (id: string, session: StoredSession, done?: Callback<void>) => reply(set(id, session), done),
    touch: (id: string, session: StoredSession, done?: Callback<void>) =>
      reply(
        keys.keepOpen((openKeys) => touch(openKeys, id, session)),
        done,
      ),
    destroy: (id: string, done?: Callback<void>) => reply(destroy(id), done),
    length: (done: Callback<number>) => reply(keys.keepOpen(countSessions), done),
    all: (done: Callback<Record<string, StoredSession>>) => reply(keys.keepOpen(allSessions), done),
    clear: (done?: Callback<void>) => reply(keys.clear(), done),
  });
}

/**
 * Passes a result to a callback. Without one an error is dropped, as in `session.save()`, so that an outage cannot end
 * the process.
 */
function reply<T>(result: Promise<T>, done: Callback<T> | undefined): void {
  callbackify(() => result)(done ?? (() => {}));
}

async function countSessions(keys: PrefixedKeys): Promise<number> {
  let count = 0;
  for await (const _ of keys.scan({ keysOnly: true })) count++;
  return count;
}

async function allSessions(keys: PrefixedKeys, withTtl = true): Promise<Record<string, StoredSession>> {
  const found: [string, StoredSession][] = [];
  try {
    for await (const [id, entry] of keys.scan({ withTtl })) found.push([id, sessionOf(entry)]);
  } catch (error) {
    // A cluster of an older release cannot list TTLs. It cannot renew one without a write either, so the expiry in each
    // stored cookie is current.
    if (withTtl && error instanceof KvraftError && error.code === "VERSION_TOO_LOW") return allSessions(keys, false);
    throw error;
  }
  return Object.fromEntries(found);
}

/**
 * Parses a stored session, and updates its cookie's expiry from the key's TTL. `touch` renews only the TTL, so the
 * stored expiry may be stale. A later `session.save()` would turn a stale expiry into a TTL that is too short.
 */
function sessionOf({ key, value, ttlMs, remainingMs }: Entry): StoredSession {
  const session = fromJson("sessionStore", key, value) as StoredSession;
  if (!session?.cookie?.expires || remainingMs === undefined) return session;

  const expires = new Date(wallClock.now() + remainingMs);
  // The lag is positive if the key expires after the stored cookie.
  const lagMs = expires.getTime() - new Date(session.cookie.expires).getTime();
  // A TTL is capped at `MAX_TTL_MS`. A cookie that lasts longer keeps its own expiry.
  const cookieOutlastsKey = ttlMs === MAX_TTL_MS && lagMs < 0;
  const isCookieCurrent = Math.abs(lagMs) <= toleratedLagMs(remainingMs);
  if (cookieOutlastsKey || isCookieCurrent) return session;
  return { ...session, cookie: { ...session.cookie, expires: expires.toISOString() } };
}

function toleratedLagMs(leftMs: number): number {
  return Math.min(MAX_LAG_MS, leftMs * MAX_LAG_FRACTION);
}

/** Returns whether a TTL of `leftMs` would extend a session by enough, or would shorten it. */
function needsRenewal({ remainingMs = Infinity }: Entry, leftMs: number, minRenewalMs: number): boolean {
  const gainMs = leftMs - remainingMs;
  // A small loss is only the lag of a call, and does not count as shortening.
  const shortens = -gainMs > toleratedLagMs(leftMs);
  return shortens || gainMs >= Math.min(minRenewalMs, leftMs / 2);
}

/**
 * Returns the parts of a cookie to compare. Each request changes the expiry, so it only counts whether there is one.
 */
function cookieSettingsOf({ cookie }: Partial<StoredSession>): object {
  // A live cookie is an instance of a class, and a stored one is its JSON.
  const asStored = JSON.parse(JSON.stringify(cookie ?? {})) as object;
  return { ...asStored, expires: Boolean(cookie?.expires) };
}

function ttlOf({ cookie }: Partial<StoredSession>, defaultTtlMs: number): number {
  if (!cookie?.expires) return defaultTtlMs;
  return Math.min(new Date(cookie.expires).getTime() - wallClock.now(), MAX_TTL_MS);
}
