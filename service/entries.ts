import { InvalidArgumentError, isCount, randomBytes, type Runtime } from "../runtime/index.js";

import type { WrittenLimits } from "./state-machine.js";
import { FIRST_CLUSTER_VERSION } from "./versions.js";

/** What an entry of the log does. These numbers are part of the log's format and never change their meaning. */
export const EntryKind = {
  open: 0,
  end: 1,
  batch: 2,
  pass: 3,
  plain: 4,
  settings: 5,
  bundle: 6,
  rules: "kvraft rules",
} as const;

/** One request of a client. Its commands are numbered upwards from `firstSeq`. */
export type Batch<C> = readonly [
  kind: typeof EntryKind.batch,
  session: number,
  token: Proof,
  firstSeq: number,
  slots: readonly Slot<C>[],
];

export type Entry<C> =
  /** Opens a session, whose id is the index of this entry. The limit rides along so that all servers decide alike. */
  | readonly [kind: typeof EntryKind.open, token: string, maxSessions: number]
  | readonly [kind: typeof EntryKind.end, session: number, token: Proof]
  | Batch<C>
  /** Requests that reached the leader in the same turn. They are applied in order, each in its own session. */
  | readonly [kind: typeof EntryKind.bundle, batches: readonly Batch<C>[]]
  /** Changes nothing. A read through the log waits for it. */
  | readonly [kind: typeof EntryKind.pass]
  /** A command without a session: of the server itself, or of version 0.1. */
  | readonly [kind: typeof EntryKind.plain, command: C]
  /** From here on it is this time by the leader's clock, and the state has these limits. */
  | readonly [kind: typeof EntryKind.settings, timeMs: number, ...limits: WrittenLimits]
  /** From here on commands are applied by these rules. A name, because before the first rules an entry may be anything. */
  | readonly [kind: typeof EntryKind.rules, rules: number]
  /** The same, from cluster version 2 on. */
  | readonly [kind: typeof EntryKind.rules, ...ClusterTag, rules: number];

/**
 * Precedes the state machine version in version entries and snapshots, from cluster version 2 on. A server of version 1 reads
 * `label` as rules that it does not know, so it stops and quotes the label.
 */
export type ClusterTag = readonly [label: string, clusterVersion: number];

export function clusterTag(version: number): ClusterTag | readonly [] {
  return version === FIRST_CLUSTER_VERSION ? [] : [`of cluster version ${version}`, version];
}

/** Splits the fields of a version entry or a snapshot header into the cluster version and the rest. */
export function splitClusterTag(fields: readonly unknown[]): [clusterVersion: number, rest: readonly unknown[]] {
  return typeof fields[0] === "string" ? [fields[1] as number, fields.slice(2)] : [FIRST_CLUSTER_VERSION, fields];
}

/** Returns the requests of clients in an entry. */
export function batchesIn<C>(entry: Entry<C>): readonly Batch<C>[] {
  if (entry[0] === EntryKind.bundle) return entry[1];
  return entry[0] === EntryKind.batch ? [entry] : [];
}

/** The token that a client has shown; null: the leader knew the session, and has compared the token itself. */
export type Proof = string | null;

/** A command, or null where its caller has given up. The null keeps its number. */
export type Slot<C> = C | null;

/** Most commands in one request. */
export const MAX_COMMANDS = 1024;

/** Arguments of the method "Request". */
export type RequestArgs<C> = readonly [session: number, token: string, firstSeq: number, slots: readonly Slot<C>[]];

const TOKEN_BYTES = 16;
const TOKEN_LENGTH = Math.ceil((TOKEN_BYTES * 4) / 3);

/**
 * What a client must show to write in a session: 16 bytes that nobody can guess. As a text, because each request carries it:
 * MessagePack takes three times as long for bytes, and texts compare without help.
 */
export function randomToken(runtime: Runtime): string {
  // Browsers, which run the simulation too, have no Buffer that could do this.
  return btoa(String.fromCharCode(...randomBytes(runtime, TOKEN_BYTES))).slice(0, TOKEN_LENGTH);
}

/** Whether a client may send this. */
export type Check = (value: unknown) => boolean;

// Clients may send anything. Nothing but valid requests may reach the log, where every server would have to make sense of it.

export function parseRequest<C>(args: unknown, isCommand: Check): RequestArgs<C> {
  const [session, token, firstSeq, slots] = parseFields(args, REQUEST) as [number, string, number, unknown];
  return [session, token, firstSeq, parseList(slots, (slot) => slot === null || isCommand(slot)) as Slot<C>[]];
}

const isNumber: Check = (value) => isCount(value) && value > 0;
const isToken: Check = (value) => typeof value === "string" && value.length === TOKEN_LENGTH;
const REQUEST: readonly Check[] = [isNumber, isToken, isNumber, Array.isArray];
/** Arguments of the method "Register". */
export const REGISTER: readonly Check[] = [isToken];
/** Arguments of the method "EndSession". */
export const END_SESSION: readonly Check[] = [isNumber, isToken];
/** Valid arguments of "EndSession" that name no session, because no log reaches this index. */
export const NO_SESSION = [Number.MAX_SAFE_INTEGER, "-".repeat(TOKEN_LENGTH)] as const;

/** A list with one element for each of the checks. */
export function parseFields(args: unknown, checks: readonly Check[]): readonly unknown[] {
  if (Array.isArray(args) && args.length === checks.length && checks.every((check, i) => check(args[i]))) return args;
  throw malformed("a session and its token, and numbers from 1 on");
}

export function parseList(list: unknown, isElement: Check): readonly unknown[] {
  if (Array.isArray(list) && list.length > 0 && list.length <= MAX_COMMANDS && list.every(isElement)) return list;
  throw malformed(`1 to ${MAX_COMMANDS} elements that this version knows`);
}

function malformed(needed: string): InvalidArgumentError {
  return new InvalidArgumentError(`malformed request: it needs ${needed}`);
}
