import { decode, encode, InvalidArgumentError } from "../../runtime/index.js";
import { BadMessageError } from "./errors.js";
import { EntryType, type Entry, type ServerLog } from "./types.js";
import { majorityValue, voteResult, type VoteResult } from "./quorum.js";

/** Of a server. Up to five digits, so that a Paxos ballot has room for it. */
export const MAX_SERVER_ID = 99_999;
/** Votes are counted in the bits of one number. */
const MAX_MEMBERS = 31;

/**
 * The servers that vote, by id. An id is never reused. Every question of "who" and "how many" is answered here, so that
 * membership changes (§6) have one place to go.
 */
export class Members {
  readonly ids: readonly number[];
  /** All but this server. */
  readonly others: readonly number[];
  readonly #scratch: number[] = [];

  /** @throws InvalidArgumentError where `ids` cannot be those of a cluster. */
  constructor(ids: readonly number[], me: number) {
    if (!canBeMembers(ids)) {
      throw new InvalidArgumentError(
        `a cluster has up to ${MAX_MEMBERS} servers with distinct ids from 0 to ${MAX_SERVER_ID}, not [${ids.join(", ")}]`,
      );
    }
    this.ids = ids;
    this.others = ids.filter((id) => id !== me);
  }

  isMajority(count: number): boolean {
    return count * 2 > this.ids.length;
  }

  /** The bit that stands for a server where votes are collected in one number; 0 for a server that has no vote. */
  bitOf(id: number): number {
    const position = this.ids.indexOf(id);
    return position < 0 ? 0 : 1 << position;
  }

  hasMajority(votes: number): boolean {
    let count = 0;
    for (let rest = votes; rest !== 0; rest &= rest - 1) count++;
    return this.isMajority(count);
  }

  voteResult(votes: ReadonlyMap<number, boolean>): VoteResult {
    return voteResult(this.ids, votes);
  }

  /** The largest value that a majority reaches, where this server, if it is one, has `own` and each other one `of(item)`. */
  majority<T>(own: number, others: readonly T[], of: (item: T) => number): number {
    const values = this.#scratch;
    let count = 0;
    if (this.others.length < this.ids.length) values[count++] = own;
    for (const other of others) values[count++] = of(other);
    // Setting a length is slow, even if it does not change.
    if (values.length > count) values.length = count;
    return majorityValue(values);
  }
}

function canBeMembers(ids: readonly unknown[]): boolean {
  const isId = (id: unknown): boolean => Number.isInteger(id) && (id as number) >= 0 && (id as number) <= MAX_SERVER_ID;
  return ids.length > 0 && ids.length <= MAX_MEMBERS && new Set(ids).size === ids.length && ids.every(isId);
}

/** The members that a log names in entries of their own. */
export class MembersInLog {
  readonly #log: ServerLog;
  /** The entries that do, in order of index. */
  #entries: number[] = [];

  constructor(log: ServerLog) {
    this.#log = log;
    for (let at = log.lastIncludedIndex + 1; at <= log.lastIndex; at++) {
      if (log.typeAt(at) === EntryType.members) this.#entries.push(at);
    }
  }

  /** The log holds `entries` from `firstIndex` on; there may be holes. Whether this can change who votes. */
  note(firstIndex: number, entries: readonly (Entry | undefined)[]): boolean {
    for (let i = 0; i < entries.length; i++) {
      if (entries[i]?.type === EntryType.members) this.#entries.push(firstIndex + i);
    }
    return this.#entries.length > 0;
  }

  /** Those that it names last, up to `index`; undefined where it names none. */
  at(index: number): readonly number[] | undefined {
    // Some may have been replaced, or be in the snapshot now.
    this.#entries = this.#entries.filter((at) => this.#log.typeAt(at) === EntryType.members);
    const last = this.#entries.findLast((at) => at <= index);
    return last === undefined ? undefined : decodeMembers(this.#log.entryAt(last).data);
  }
}

/** The data of a log entry that names the members. */
export function encodeMembers(ids: readonly number[]): Uint8Array {
  return encode(ids);
}

/** @throws BadMessageError where `data` names no members. */
export function decodeMembers(data: Uint8Array): readonly number[] {
  return checkMembers(decode(data));
}

/** @throws BadMessageError where `value` is no list of members. */
export function checkMembers(value: unknown): readonly number[] {
  if (Array.isArray(value) && canBeMembers(value)) return value as number[];
  throw new BadMessageError("a message names members that cannot be those of a cluster");
}
