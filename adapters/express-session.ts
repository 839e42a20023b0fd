/**
 * A session store for express-session.
 * @module
 */

import { callbackify } from "node:util";

import { MAX_TTL_MS, type Clerk } from "../kvraft/internal.js";
import { integer, InvalidArgumentError } from "../runtime/index.js";
import { claimDefaultPrefix } from "./default-prefix.js";
import {
  ADAPTER_OPTIONS,
  prefixedKeys,
  textOf,
  wallClock,
  type AdapterOptions,
  type PrefixedKeys,
} from "./prefixed-keys.js";

export type { AdapterOptions };

/** The options of `sessionStore`. */
export interface SessionStoreOptions extends AdapterOptions {
  /** How long an unused session lasts if its cookie has no `maxAge`. Default: one day. */
  readonly ttlMs?: number;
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
 * Returns a store that keeps each session as long as its cookie, by default under "sessions/". `expressSession` is the module
 * itself, because a store must extend its class `Store`.
 *
 * @example
 * import session from "express-session";
 * app.use(session({ secret, resave: false, saveUninitialized: false, store: sessionStore(session, clerk) }));
 *
 * @throws InvalidArgumentError
 */
export function sessionStore<Store extends object>(
  expressSession: { readonly Store: abstract new () => Store },
  clerk: Clerk,
  options: SessionStoreOptions = {},
): Store & OptionalMethods {
  const Base = (expressSession as Partial<typeof expressSession> | undefined)?.Store as (new () => Store) | undefined;
  if (typeof Base !== "function") {
    throw new InvalidArgumentError(
      "sessionStore needs the module express-session first; write sessionStore(session, clerk)",
    );
  }
  const known = [...ADAPTER_OPTIONS, "ttlMs"];
  const keys = prefixedKeys("sessionStore", clerk, options, { defaultPrefix: "sessions/", known });
  const { ttlMs = DAY_MS } = options;
  integer(1, MAX_TTL_MS, "milliseconds")(ttlMs, "ttlMs");
  if (options.prefix === undefined) claimDefaultPrefix("sessionStore", keys);

  const get = async (id: string): Promise<StoredSession | null> => await clerk.getJSON(keys.keyOf(id), keys.limits);
  const set = async (id: string, session: StoredSession): Promise<void> =>
    await keys.put(id, JSON.stringify(session), ttlOf(session, ttlMs));
  const destroy = async (id: string): Promise<void> => void (await keys.delete(id));
  /** Renews only the TTL. A slow request therefore cannot undo a later change of the session, or a logout. */
  const touch = async (id: string, session: StoredSession): Promise<void> => {
    const leftMs = ttlOf(session, ttlMs);
    if (leftMs <= 0) await destroy(id);
    else await clerk.touch(keys.keyOf(id), leftMs, keys.limits);
  };
  return Object.assign(new Base(), {
    get: (id: string, done: Callback<StoredSession | null>) => reply(get(id), done),
    set: (id: string, session: StoredSession, done?: Callback<void>) => reply(set(id, session), done),
    touch: (id: string, session: StoredSession, done?: Callback<void>) => reply(touch(id, session), done),
    destroy: (id: string, done?: Callback<void>) => reply(destroy(id), done),
    length: (done: Callback<number>) => reply(countSessions(keys), done),
    all: (done: Callback<Record<string, StoredSession>>) => reply(allSessions(keys), done),
    clear: (done?: Callback<void>) => reply(keys.clear(), done),
  });
}

/** Passes a result to a callback. Without one an error is dropped, as in `session.save()`, so that an outage cannot end the process. */
function reply<T>(result: Promise<T>, done: Callback<T> | undefined): void {
  callbackify(() => result)(done ?? (() => {}));
}

async function countSessions(keys: PrefixedKeys): Promise<number> {
  let count = 0;
  for await (const _ of keys.scan({ keysOnly: true })) count++;
  return count;
}

async function allSessions(keys: PrefixedKeys): Promise<Record<string, StoredSession>> {
  const found: [string, StoredSession][] = [];
  for await (const [id, { value }] of keys.scan()) found.push([id, JSON.parse(textOf(value)) as StoredSession]);
  return Object.fromEntries(found);
}

function ttlOf({ cookie }: Partial<StoredSession>, defaultTtlMs: number): number {
  if (!cookie?.expires) return defaultTtlMs;
  return Math.min(new Date(cookie.expires).getTime() - wallClock.now(), MAX_TTL_MS);
}
