// Relates a session's cookie to the TTL of its key. A renewal changes only the TTL, so the TTL says when a session
// expires.

import { fromJson, MAX_TTL_MS, type Entry } from "../kvraft/internal.js";
import { wallClock } from "./prefixed-keys.js";

/** The part of a session that the store reads. */
export interface StoredSession {
  readonly cookie: { readonly expires?: Date | string | false | null | undefined };
}

export interface FastifySession extends StoredSession {
  __fastifySessionMetadata?: { readonly generation?: string; readonly reusedGeneration?: string };
}

/**
 * Returns the text under which a session is stored if its id has been used before a logout. Release 0.14.0 lets a stale
 * Fastify session overwrite any that has its generation, which is that id. So the generation is stored in another
 * field.
 */
export function asReused(text: string): string {
  if (!text.includes("__fastifySessionMetadata")) return text;
  const session = JSON.parse(text) as FastifySession;
  const reusedGeneration = session.__fastifySessionMetadata?.generation;
  if (reusedGeneration === undefined) return text;
  return JSON.stringify({ ...session, __fastifySessionMetadata: { generation: "reused", reusedGeneration } });
}

export function isReused({ key, value }: Entry): boolean {
  return (
    (fromJson("sessionStore", key, value) as FastifySession).__fastifySessionMetadata?.reusedGeneration !== undefined
  );
}

/**
 * A key's expiry lags behind its cookie's by the latency of a call. The two count as equal if the lag is within both
 * this time and this fraction of the time left.
 */
const MAX_LAG_MS = 1000;
const MAX_LAG_FRACTION = 0.1;

/**
 * Parses a stored session, and updates its cookie's expiry from the key's TTL. `touch` renews only the TTL, so the
 * stored expiry may be stale. A later `session.save()` would turn a stale expiry into a TTL that is too short.
 */
export function sessionOf({ key, value, ttlMs, remainingMs }: Entry): StoredSession {
  const session = fromJson("sessionStore", key, value) as FastifySession;
  const generation = session?.__fastifySessionMetadata?.reusedGeneration;
  if (generation !== undefined) session.__fastifySessionMetadata = { generation };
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
export function needsRenewal({ remainingMs = Infinity }: Entry, leftMs: number, minRenewalMs: number): boolean {
  const gainMs = leftMs - remainingMs;
  // A small loss is only the lag of a call, and does not count as shortening.
  const shortens = -gainMs > toleratedLagMs(leftMs);
  return shortens || gainMs >= Math.min(minRenewalMs, leftMs / 2);
}

/**
 * Returns the parts of a cookie to compare. Each request changes the expiry, so it only counts whether there is one.
 * Fastify's `originalExpires` is the expiry that the request found, so it changes too.
 */
export function cookieSettingsOf({ cookie }: Partial<StoredSession>): object {
  // A live cookie is an instance of a class, and a stored one is its JSON.
  const asStored = JSON.parse(JSON.stringify(cookie ?? {})) as object;
  return { ...asStored, expires: Boolean(cookie?.expires), originalExpires: undefined };
}

export function ttlOf({ cookie }: Partial<StoredSession>, defaultTtlMs: number): number {
  if (!cookie?.expires) return defaultTtlMs;
  return Math.min(new Date(cookie.expires).getTime() - wallClock.now(), MAX_TTL_MS);
}
