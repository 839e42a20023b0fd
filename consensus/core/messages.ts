// The building blocks with which Raft and Multi-Paxos declare their RPC messages (see raft/core/messages.ts). A message
// is sent as an array of its fields, and each field is validated on arrival. For example, this reply is sent as
// `[term]`, and the validator `count` checks that the term is a non-negative integer:
//
//     message("timeoutNowReply", { term: count })
//
// The file has three parts: the declaration of messages and RPCs, the validators of single fields, and log entries.

import { BadMessageError } from "./errors.js";
import { checkMembers, decodeMembers, packMembers, unpackMembers, type MemberList } from "./member-list.js";
import { makeEntry, type Entry, EntryType, type Message, type RequestMessage } from "./types.js";

/**
 * The codec of one message field. Calling it validates a received value, so that no input can crash a server. `before`
 * holds the fields that precede it.
 * @throws BadMessageError
 */
export interface Field<T> {
  (value: unknown, name: string, before: Readonly<Record<string, unknown>>): T;
  /** Converts the value to its wire form. By default it is sent unchanged. */
  write?(value: T): unknown;
}

/** The codecs of a message's fields by name, in the order in which the fields are sent. */
type Fields = Readonly<Record<string, Field<unknown>>>;
/** The type of the value that the codec `F` decodes. */
type ValueOf<F> = F extends Field<infer T> ? T : never;
/** The names of the fields whose value may be undefined: "checksum" for `{ term: count, checksum: optionalCount }`. */
type OptionalIn<P extends Fields> = { [Name in keyof P]: undefined extends ValueOf<P[Name]> ? Name : never }[keyof P];
/**
 * The decoded object: its required fields, and its optional ones. For `{ term: count, checksum: optionalCount }` it is
 * `{ term: number } & { checksum?: number }`.
 */
type ValuesOf<P extends Fields> = { readonly [Name in Exclude<keyof P, OptionalIn<P>>]: ValueOf<P[Name]> } & {
  readonly [Name in OptionalIn<P>]?: ValueOf<P[Name]>;
};

/** The codec of one message type, which is sent as a tuple. */
export interface MessageKind<M> {
  readonly type: string;
  encode(message: M): readonly unknown[];
  /** @throws BadMessageError if the tuple is malformed. */
  decode(wire: unknown): M;
}

export type MessageOf<K> = K extends MessageKind<infer M> ? M : never;

/** The RPC method for heartbeats. */
const HEARTBEAT = "Heartbeat";

/**
 * The wire format of an engine: its RPC methods, each with a request codec and a reply codec. `Q` is the type of the
 * engine's requests, and `A` of its replies. A method has a name such as "RequestVote", and a message has a `type` such
 * as "requestVote" or "requestVoteReply".
 */
export class Wire<Q extends RequestMessage, A extends Message> {
  /** Maps each RPC method to the type of its request. */
  readonly methods = new Map<string, Q["type"]>();
  readonly #methodByRequestType = new Map<string, string>();
  /**
   * Recognizes a heartbeat. It is declared as a method of an object, because TypeScript checks a method's parameters
   * leniently. With a plain function here, Raft's `Wire` could not be passed as a `Wire` of any requests.
   */
  readonly #isHeartbeat: { of(message: Q): boolean };
  readonly #codecByType = new Map<string, MessageKind<Q | A>>();
  readonly #replyCodecByRequestType = new Map<string, MessageKind<A>>();

  /**
   * `exchanges` maps the name of each RPC method to its two codecs. `appends` is the type of the request that carries
   * entries, such as "appendEntries".
   *
   * An empty append, which `isHeartbeat` recognizes, uses a separate RPC method. The TCP transport keeps the requests
   * of one method in order, and a heartbeat must not queue behind megabytes of entries (head-of-line blocking).
   */
  constructor(
    exchanges: Readonly<Record<string, readonly [request: MessageKind<Q>, reply: MessageKind<A>]>>,
    appends: Q["type"],
    isHeartbeat: (message: Q) => boolean,
  ) {
    this.#isHeartbeat = { of: isHeartbeat };
    this.methods.set(HEARTBEAT, appends);
    for (const [method, [request, reply]] of Object.entries(exchanges)) {
      this.methods.set(method, request.type);
      this.#methodByRequestType.set(request.type, method);
      this.#codecByType.set(request.type, request).set(reply.type, reply);
      this.#replyCodecByRequestType.set(request.type, reply);
    }
  }

  methodOf(sent: Q): string {
    return this.#isHeartbeat.of(sent) ? HEARTBEAT : (this.#methodByRequestType.get(sent.type) as string);
  }

  encode(sent: Q | A): readonly unknown[] {
    return (this.#codecByType.get(sent.type) as MessageKind<Q | A>).encode(sent);
  }

  /** @throws BadMessageError if the request is malformed. */
  decodeRequest(type: Q["type"], wire: unknown): Q {
    return (this.#codecByType.get(type) as MessageKind<Q>).decode(wire);
  }

  /** Decodes the reply to a request of the given type. @throws BadMessageError */
  decodeReply(type: Q["type"], wire: unknown): A {
    return (this.#replyCodecByRequestType.get(type) as MessageKind<A>).decode(wire);
  }
}

/** Declares a message. Its TypeScript type, its encoding and its validation are derived from its fields. */
export function message<const Type extends string, P extends Fields>(
  type: Type,
  fields: P,
): MessageKind<{ readonly type: Type } & ValuesOf<P>> {
  const codec = tuple(fields);
  return {
    type,
    encode: (sent) => codec.write?.(sent) as readonly unknown[],
    decode: (wire) => ({ type, ...codec(wire, type, {}) }),
  };
}

/**
 * Combines named fields into one field, which is sent as an array. Undefined values at the end of the array are
 * dropped, and earlier ones are sent as null: `[1, undefined, 3, undefined]` becomes `[1, null, 3]`.
 */
export function tuple<P extends Fields>(fields: P): Field<ValuesOf<P>> {
  const named = Object.entries(fields);

  // A `Field` is a function that decodes, with a method `write` that encodes.
  const codec: Field<ValuesOf<P>> = (value, name) => {
    const wire = list(value, name);
    const values: Record<string, unknown> = {};
    for (const [i, [key, field]] of named.entries()) {
      const decoded = field(wire[i], key, values);
      if (decoded !== undefined) values[key] = decoded;
    }
    return values as ValuesOf<P>;
  };

  codec.write = (values: Readonly<Record<string, unknown>>) => {
    const wire = named.map(([key, field]) => (field.write === undefined ? values[key] : field.write(values[key])));
    while (wire.length > 0 && wire.at(-1) === undefined) wire.pop();
    return wire.includes(undefined) ? wire.map((value) => value ?? null) : wire;
  };
  return codec;
}

export function orNull<T>(field: Field<T>): Field<T | null> {
  const codec: Field<T | null> = (value, name, before) => (value === null ? null : field(value, name, before));
  codec.write = (value) => (value === null || field.write === undefined ? value : field.write(value));
  return codec;
}

// ---- validators of single fields ------------------------------------------------------------------------------------

/**
 * The highest term or index that a message may carry. The on-disk log stores each in six bytes. Half of that range is
 * far beyond what a cluster can reach, and a server that receives such a term still has the other half left.
 */
const MAX_COUNT = 2 ** 47;

/** Validates a term, index, id or sequence number: a non-negative integer. */
export function count(value: unknown, name: string): number {
  if (typeof value === "number" && Number.isSafeInteger(value) && value >= 0 && value <= MAX_COUNT) return value;
  throw new BadMessageError(`${name} must be an integer from 0 to ${MAX_COUNT}, got ${formatValue(value)}`);
}

/** Like `count`, for an optional field at the end of a message. */
export function optionalCount(value: unknown, name: string): number | undefined {
  return value === undefined ? value : count(value, name);
}

/** Validates an index or a ballot, which starts at 1. */
export function positive(value: unknown, name: string): number {
  if (value !== 0) return count(value, name);
  throw new BadMessageError(`${name} must not be 0`);
}

/** A number that must not exceed the earlier field `limit`. For example, a log term cannot exceed the sender's term. */
export function upTo(limit: string): Field<number> {
  return (value, name, before) => countUpTo(value, name, before[limit] as number);
}

export function countUpTo(value: unknown, name: string, max: number): number {
  if (count(value, name) <= max) return value as number;
  throw new BadMessageError(`${name} must be at most ${max}, got ${String(value)}`);
}

export function flag(value: unknown, name: string): boolean {
  if (typeof value === "boolean") return value;
  throw new BadMessageError(`${name} must be true or false`);
}

export function bytes(value: unknown, name: string): Uint8Array {
  if (value instanceof Uint8Array) return value;
  throw new BadMessageError(`${name} must be bytes`);
}

export function list(value: unknown, name: string): readonly unknown[] {
  if (Array.isArray(value)) return value;
  throw new BadMessageError(`${name} must be a list`);
}

/** The voters of a snapshot. There are none if a joining server took it before it had received a list. */
export const members: Field<readonly number[]> = (value) =>
  Array.isArray(value) && value.length === 0 ? [] : checkMembers(value);

/**
 * The member list of a snapshot, with learners and addresses. It is undefined if the members have never changed
 * (generation 0).
 *
 * Null means undefined too, because `tuple` sends null for an undefined field in the middle of a message. That happens
 * if the snapshot's checksum follows.
 */
export const memberList: Field<MemberList | undefined> = (value) =>
  value === undefined || value === null ? undefined : unpackMembers(value);
memberList.write = (value) => value && packMembers(value);

/** Formats a received value for an error. `String()` alone can throw on an untrusted object. */
function formatValue(value: unknown): string {
  return typeof value === "object" && value !== null ? "an object" : String(value);
}

// ---- entries --------------------------------------------------------------------------------------------------------

/**
 * Encodes entries as one flat array with three values each, which is cheaper to encode and decode than nested tuples.
 */
export function flatten(entries: readonly Entry[]): unknown[] {
  const flat: unknown[] = [];
  for (const entry of entries) flat.push(entry.term, entry.type, entry.data);
  return flat;
}

/** Decodes the entry at offset `at` of a flat array. Its term must be between `minTerm` and `maxTerm`. */
export function entryAt(flat: readonly unknown[], at: number, minTerm: number, maxTerm: number): Entry {
  const term = count(flat[at], "term");
  if (term < minTerm || term > maxTerm) {
    throw new BadMessageError(`an entry's term must be from ${minTerm} to ${maxTerm}, got ${term}`);
  }

  const type = flat[at + 1] as EntryType;
  const data = bytes(flat[at + 2], "data");
  if (type === EntryType.members) {
    // Decode the list only to validate it: this throws if it is malformed.
    decodeMembers(data);
  } else if (type !== EntryType.command && type !== EntryType.noop) {
    throw new BadMessageError(`unknown entry type ${formatValue(type)}; the sender may run a newer version`);
  }
  return makeEntry(term, type, data);
}
