// The calls of which the differential test builds its programs.

import { promisify } from "node:util";

import type { RateLimitStore } from "../../../adapters/express-rate-limit.js";
import type { KeyvKvraft } from "../../../adapters/keyv.js";
import type { KvraftDriver } from "../../../adapters/unstorage.js";
import type { Clerk, countKeys } from "../../../kvraft/index.js";
import type { CallOptions } from "../../../runtime/index.js";

/** The objects that a program calls. The adapters share the Clerk. */
export interface Targets {
  readonly clerk: Clerk;
  /** Releases before 0.8.0 lack it. */
  readonly countKeys: typeof countKeys | undefined;
  readonly keyv: KeyvKvraft;
  readonly unstorage: KvraftDriver;
  readonly sessions: Record<string, (...args: unknown[]) => void>;
  readonly limiter: RateLimitStore;
}

export interface Arguments {
  readonly key: string;
  /** An integer as text, so that `increment` works on it. */
  readonly value: string;
  readonly options: CallOptions;
}

interface Method {
  /**
   * Timing decides the place of two kinds among overlapping calls: a "range" read does not wait for earlier writes, and
   * a "compound" method both writes and reads.
   */
  readonly kind: "read" | "write" | "range" | "compound";
  readonly call: (targets: Targets, args: Arguments) => Promise<unknown>;
}

/** No program lasts this long, so a key with this TTL never expires. */
export const DAY_MS = 86_400_000;

const read = (call: Method["call"]): Method => ({ kind: "read", call });
const write = (call: Method["call"]): Method => ({ kind: "write", call });
const range = (call: Method["call"]): Method => ({ kind: "range", call });
const compound = (call: Method["call"]): Method => ({ kind: "compound", call });

const callSessions = ({ sessions }: Targets, name: string, ...args: unknown[]): Promise<unknown> =>
  promisify(sessions[name].bind(sessions))(...args);
const sessionOf = (user: string) => ({ cookie: {}, user });

/** A method's name begins with its target. Each target has its own keys. */
export const METHODS: Readonly<Record<string, Method>> = {
  "clerk.get": read(({ clerk }, { key, options }) => clerk.get(key, options)),
  "clerk.getJSON": read(({ clerk }, { key, options }) => clerk.getJSON(key, options)),
  "clerk.read": read(({ clerk }, { key, options }) => clerk.read(key, options)),
  "clerk.entry": read(({ clerk }, { key, options }) => clerk.entry(key, options)),
  "clerk.list": range(({ clerk }, { key, options }) => clerk.list(key, options)),
  "clerk.list after null": range(({ clerk }, { key, options }) =>
    clerk.list("", { ...options, after: null, before: `${key}!` }),
  ),
  "clerk.countKeys": range(async ({ clerk, countKeys }, { key, options }) => countKeys?.(clerk, key, options)),
  "clerk.put": write(({ clerk }, { key, value, options }) => clerk.put(key, value, options)),
  "clerk.put with TTL": write(({ clerk }, { key, value, options }) =>
    clerk.put(key, value, { ...options, ttlMs: DAY_MS }),
  ),
  "clerk.put large": write(({ clerk }, { key, value, options }) => clerk.put(key, value.padEnd(5000), options)),
  "clerk.putIf": write(({ clerk }, { key, value, options }) => clerk.putIf(key, value, 0, options)),
  "clerk.append": write(({ clerk }, { key, value, options }) => clerk.append(key, value, options)),
  "clerk.increment": write(({ clerk }, { key, options }) => clerk.increment(key, 1, options)),
  "clerk.touch": write(({ clerk }, { key, options }) => clerk.touch(key, DAY_MS, options)),
  "clerk.delete": write(({ clerk }, { key, options }) => clerk.delete(key, options)),
  "clerk.deleteRange": write(({ clerk }, { key, options }) => clerk.deleteRange(key, options)),

  "keyv.get": read(({ keyv }, { key }) => keyv.get(key)),
  "keyv.has": read(({ keyv }, { key }) => keyv.has(key)),
  "keyv.set": write(({ keyv }, { key, value }) => keyv.set(key, value)),
  "keyv.set with TTL": write(({ keyv }, { key, value }) => keyv.set(key, value, DAY_MS)),
  "keyv.delete": write(({ keyv }, { key }) => keyv.delete(key)),

  "unstorage.getItem": read(({ unstorage }, { key }) => unstorage.getItem(key)),
  "unstorage.hasItem": read(({ unstorage }, { key }) => unstorage.hasItem(key)),
  "unstorage.setItem": write(({ unstorage }, { key, value }) => unstorage.setItem(key, value)),
  "unstorage.removeItem": write(({ unstorage }, { key }) => unstorage.removeItem(key)),

  "sessions.get": read((targets, { key }) => callSessions(targets, "get", key)),
  "sessions.set": write((targets, { key, value }) => callSessions(targets, "set", key, sessionOf(value))),
  "sessions.destroy": write((targets, { key }) => callSessions(targets, "destroy", key)),
  "sessions.touch": compound((targets, { key, value }) => callSessions(targets, "touch", key, sessionOf(value))),

  "limiter.get": read(({ limiter }, { key }) => limiter.get(key)),
  "limiter.resetKey": write(({ limiter }, { key }) => limiter.resetKey(key)),
  "limiter.increment": compound(({ limiter }, { key }) => limiter.increment(key)),
};

export const targetOf = (method: string): string => method.split(".")[0];
