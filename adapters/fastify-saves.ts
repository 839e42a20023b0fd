// The `compareAndSet` of the session store, with which @fastify/session saves a session that it has loaded.
//
// A session's *generation* is an id that changes at `regenerate`, while its key stays. A save must fail unless the
// stored session has the expected generation, so that a slow request cannot undo a logout. Within one generation, the
// last save wins.
//
// Fastify saves at every request, and transactions on one key would take turns. So a save is a compare-and-swap on the
// stored text. An unchanged session is renewed by writing the same text with a new TTL, which fails no other save.

import { isDeepStrictEqual } from "node:util";

import type { Entry, TxnOp, Value } from "../kvraft/internal.js";
import { InvalidArgumentError } from "../runtime/index.js";
import type { PrefixedKeys } from "./prefixed-keys.js";
import type { Origin, SessionOrigins } from "./session-origins.js";
import { isSuccessor, sessionEnded } from "./session-writes.js";
import type { SharedReads } from "./shared-reads.js";
import { asReused, cookieSettingsOf, isReused, needsRenewal, sessionOf, ttlOf } from "./stored-session.js";
import type { FastifySession, StoredSession } from "./stored-session.js";

/** One call of `compareAndSet`. */
interface Save {
  /** The position in the order of the calls. Their shared reads may finish in another order. */
  readonly sequence: number;
  readonly id: string;
  readonly expectedGeneration: string;
  /** If a program reuses ids, the sessions before and after a logout have the same generation. */
  readonly origin: Origin;
  /** The session's JSON at the time of the call. */
  readonly text: string;
  /** Whether the same request has an earlier save in flight, whose change this one may take back. */
  readonly followsOwnSave: boolean;
}

export class FastifySaves {
  readonly #reads: SharedReads;
  readonly #origins: SessionOrigins;
  readonly #defaultTtlMs: number;
  readonly #minRenewalMs: number;
  /** The newest save in flight that changes a session, by id. */
  readonly #newestChanges = new Map<string, Save>();
  /** The last save in flight of each session object. Each request has an object of its own. */
  readonly #lastSaves = new Map<StoredSession, Save>();
  #calls = 0;

  constructor(reads: SharedReads, origins: SessionOrigins, defaultTtlMs: number, minRenewalMs: number) {
    this.#reads = reads;
    this.#origins = origins;
    this.#defaultTtlMs = defaultTtlMs;
    this.#minRenewalMs = minRenewalMs;
  }

  /** Rejects with the code "ENOENT", as the plugin requires, if the session is gone or has another generation. */
  async compareAndSet(
    keys: PrefixedKeys,
    id: string,
    expectedGeneration: string,
    session: StoredSession,
  ): Promise<void> {
    const followsOwnSave = this.#lastSaves.has(session);
    const origin = this.#origins.originOf(id, session);
    const save = {
      sequence: ++this.#calls,
      id,
      expectedGeneration,
      origin,
      text: JSON.stringify(session),
      followsOwnSave,
    };
    this.#lastSaves.set(session, save);
    try {
      await keys.keepOpen((openKeys) => this.#run(openKeys, save));
    } finally {
      if (this.#newestChanges.get(id) === save) this.#newestChanges.delete(id);
      if (this.#lastSaves.get(session) === save) this.#lastSaves.delete(session);
    }
  }

  async #run(keys: PrefixedKeys, save: Save): Promise<void> {
    const session = JSON.parse(save.text) as FastifySession;
    const regenerates = generationOf(session, save.id) !== save.expectedGeneration;
    const leftMs = ttlOf(session, this.#defaultTtlMs);
    let entry = await this.#read(keys, save);

    // If the read shows no TTL, the stored cookie must hold the new expiry.
    const isRenewal = entry.remainingMs !== undefined && !save.followsOwnSave && isUnchanged(entry, session);
    if (isRenewal && this.#minRenewalMs > 0 && !needsRenewal(entry, leftMs, this.#minRenewalMs)) return;
    const isNewest = save.sequence > (this.#newestChanges.get(save.id)?.sequence ?? 0);
    if (!isRenewal && isNewest) this.#newestChanges.set(save.id, save);

    const text = !isRenewal && isReused(entry) ? asReused(save.text) : save.text;
    for (;;) {
      const isWritten = await this.#swap(keys, save.id, entry, isRenewal ? entry.value : text, leftMs);
      if (isWritten) return;
      const current = await this.#read(keys, save);
      if (current.modified === entry.modified) {
        throw new InvalidArgumentError(
          "sessionStore: the Clerk's entry and compare disagree about a session; if you wrap one of them, wrap both alike",
        );
      }
      entry = current;

      // Another save of this generation has been written during this call. So this save may count as made just before
      // that one, and overwritten by it. Only the newest change retries, which keeps the order of one program's saves.
      // A regeneration always retries, because it would have made the other save fail.
      if (!regenerates && this.#newestChanges.get(save.id) !== save) return;
    }
  }

  async #read(keys: PrefixedKeys, { id, expectedGeneration, origin }: Save): Promise<Entry> {
    const entry = await this.#reads.entry(keys, id);
    const isExpected = entry !== null && generationOf(sessionOf(entry), id) === expectedGeneration;
    if (!isExpected) throw sessionEnded();
    const mayBeStale = origin === "unknown" ? isReused(entry) : await isSuccessor(keys, id, entry, origin);
    if (mayBeStale) throw sessionEnded();
    return entry;
  }

  /** Writes `value` if the key still holds the value of `entry`, and returns whether it did. */
  async #swap(keys: PrefixedKeys, id: string, entry: Entry, value: Value, ttlMs: number): Promise<boolean> {
    const key = keys.keyOf(id);
    const write: TxnOp = ttlMs <= 0 ? ["delete", key] : ["put", key, value, { ttlMs }];
    this.#reads.beforeUpdate(id);
    const { ok } = await keys.use((clerk) =>
      clerk.compare([[key, "value", "=", entry.value]], [write], [], keys.limits),
    );
    return ok;
  }
}

/** A session that an older version of the plugin has stored has its id as its generation. */
function generationOf(session: FastifySession, id: string): string {
  return session?.__fastifySessionMetadata?.generation ?? id;
}

/** Returns whether `session` differs from the stored one in nothing but its expiry. */
function isUnchanged(entry: Entry, session: StoredSession): boolean {
  const stored = sessionOf(entry);
  return isDeepStrictEqual(
    { ...stored, cookie: cookieSettingsOf(stored) },
    { ...session, cookie: cookieSettingsOf(session) },
  );
}
