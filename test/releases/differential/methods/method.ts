// What a generated call is: the objects that it uses, its arguments, and its kind.

import type { RateLimitStore } from "../../../../adapters/express-rate-limit.js";
import type { KeyvKvraft } from "../../../../adapters/keyv.js";
import type { KvraftDriver } from "../../../../adapters/unstorage.js";
import type { Clerk, countKeys, Entry } from "../../../../kvraft/index.js";
import type { CallOptions } from "../../../../runtime/index.js";
import type { Build } from "../../build.js";
import type { Limits } from "../program.js";

/** The objects that a program calls. The adapters share the Clerk. */
export interface Targets {
  readonly clerk: Clerk;
  /** Another client of the store. A store in memory has only one, so there it is `clerk`. */
  readonly other: Clerk;
  readonly countKeys: typeof countKeys;
  /** Imports a module of the build that runs the program. */
  readonly load: Build["load"];
  readonly limits: Limits;
  readonly keyv: KeyvKvraft;
  readonly unstorage: KvraftDriver;
  readonly sessions: Record<string, (...args: unknown[]) => void>;
  readonly limiter: RateLimitStore;
  /** Polls the store until `holds` accepts its entries, and returns them. The subscriber does not see these reads. */
  readonly until: (holds: (entries: Entry[]) => boolean) => Promise<Entry[]>;
  readonly sleep: (ms: number) => Promise<void>;
  /** Waits longer than the Clerk's default timeout if that is short, and otherwise not at all. */
  readonly linger: () => Promise<void>;
}

/** Each adapter keeps its keys in the folder of this name. */
export const ADAPTERS = ["keyv", "unstorage", "sessions", "limiter"] as const;

export interface Arguments {
  readonly key: string;
  /** A second key, which may equal the first. */
  readonly otherKey: string;
  readonly value: string;
  readonly options: CallOptions;
}

/**
 * The kind says which calls may overlap, and what timing then decides.
 * - "read" and "write" use one key, and "pair" writes two. They take effect in the order of the calls.
 * - "range" reads do not wait for earlier writes, and "compound" methods both write and read.
 * - "race" methods write at a time that the order of the calls does not decide, such as through another client.
 * - "solo" methods have the same outcome in every run only if no other call is pending.
 * - "job" is like "solo", but timing decides the number of its writes, and so all later revisions.
 * - "edge" is like "solo", but needs a host with limits, so tours leave it out.
 * - "close" closes the Clerk.
 */
type Kind = "read" | "write" | "pair" | "range" | "compound" | "race" | "solo" | "job" | "edge" | "close";

export interface Method {
  readonly kind: Kind;
  readonly call: (targets: Targets, args: Arguments) => Promise<unknown>;
}

/** A name is the target, a dot and the method, and may go on with a space and a variant: "clerk.put with TTL". */
export type Methods = Readonly<Record<string, Method>>;

export const targetOf = (name: string): string => name.split(".")[0];

const ofKind =
  (kind: Kind) =>
  (call: Method["call"]): Method => ({ kind, call });

export const read = ofKind("read");
export const write = ofKind("write");
export const pair = ofKind("pair");
export const range = ofKind("range");
export const compound = ofKind("compound");
export const race = ofKind("race");
export const solo = ofKind("solo");
export const job = ofKind("job");
export const edge = ofKind("edge");
export const close = ofKind("close");

/** No program lasts an hour, so keys with these TTLs never expire. */
export const HOUR_MS = 3_600_000;
export const DAY_MS = 24 * HOUR_MS;
export const BRIEF_MS = 20;

/** Makes a call that sets a TTL of `BRIEF_MS`, and adds the keys that are left after the expiry to its result. */
export function expiring(call: Method["call"]): Method {
  return solo(async (targets, args) => {
    const result = await call(targets, args);
    const left = await targets.until((entries) => entries.every(({ ttlMs }) => ttlMs !== BRIEF_MS));
    return { result, left: left.map(({ key }) => key) };
  });
}

/** The bytes are not valid UTF-8, and are a view of a larger buffer. */
export const bytesOf = (text: string): Uint8Array => Uint8Array.of(1, 0xff, 0, ...Buffer.from(text)).subarray(1);

/** Resolves to the result of a call or to its error, so that a method can go on after a refusal. */
export const outcomeOf = (call: Promise<unknown>): Promise<unknown> => call.catch((error: unknown) => error);

export async function collect<T>(items: AsyncIterable<T>): Promise<T[]> {
  const all: T[] = [];
  for await (const item of items) all.push(item);
  return all;
}

/** Whether a key is the marker of a destroyed session. */
export const isMarker = (key: string): boolean => key.endsWith("/%destroyed");
