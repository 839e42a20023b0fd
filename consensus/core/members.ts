import { decode, encode, InvalidArgumentError } from "../../runtime/index.js";
import { BadMessageError } from "./errors.js";
import { EntryType, type Entry, type ServerLog } from "./types.js";
import { majorityValue, voteResult, type VoteResult } from "./quorum.js";

/** The highest server id. A Paxos ballot reserves five decimal digits for it. */
export const MAX_SERVER_ID = 99_999;
/** The cluster size is limited because votes are collected in a 32-bit mask. */
const MAX_MEMBERS = 31;

/**
 * The cluster configuration: the ids of the voting servers. An id is never reused. All quorum calculations go through this
 * class, so that membership changes (§6) affect one place.
 */
export class Members {
  readonly ids: readonly number[];
  /** The ids of all members except this server. */
  readonly others: readonly number[];
  readonly #scratch: number[] = [];

  /** @throws InvalidArgumentError if `ids` is empty or too long, or has a duplicate or invalid id. */
  constructor(ids: readonly number[], me: number) {
    if (!canBeMembers(ids)) {
      throw new InvalidArgumentError(
        `a cluster needs 1 to ${MAX_MEMBERS} servers with distinct ids from 0 to ${MAX_SERVER_ID}, got [${ids.join(", ")}]`,
      );
    }
    this.ids = ids;
    this.others = ids.filter((id) => id !== me);
  }

  isMajority(count: number): boolean {
    return count * 2 > this.ids.length;
  }

  /** The server's bit in a vote mask, or 0 if it is not a member. */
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

  /**
   * The largest value, such as a match index, that a majority of the members has reached. This server's value is `own`, which
   * counts only if it is a member, and `of` returns the value of each other server.
   */
  majority<T>(own: number, others: readonly T[], of: (item: T) => number): number {
    const values = this.#scratch;
    let count = 0;
    if (this.others.length < this.ids.length) values[count++] = own;
    for (const other of others) values[count++] = of(other);
    // Assigning an array's length is slow in V8, even if the length does not change.
    if (values.length > count) values.length = count;
    return majorityValue(values);
  }
}

function canBeMembers(ids: readonly unknown[]): boolean {
  const isId = (id: unknown): boolean => Number.isInteger(id) && (id as number) >= 0 && (id as number) <= MAX_SERVER_ID;
  return ids.length > 0 && ids.length <= MAX_MEMBERS && new Set(ids).size === ids.length && ids.every(isId);
}

/** Tracks the configuration entries in a log. */
export class MembersInLog {
  readonly #log: ServerLog;
  /** The indexes of the configuration entries, in ascending order. */
  #entries: number[] = [];

  constructor(log: ServerLog) {
    this.#log = log;
    for (let at = log.lastIncludedIndex + 1; at <= log.lastIndex; at++) {
      if (log.typeAt(at) === EntryType.members) this.#entries.push(at);
    }
  }

  /**
   * Notes the configuration entries among `entries`, which the log holds from `firstIndex` on, possibly with holes. Returns
   * whether the members may have changed.
   */
  note(firstIndex: number, entries: readonly (Entry | undefined)[]): boolean {
    for (let i = 0; i < entries.length; i++) {
      if (entries[i]?.type === EntryType.members) this.#entries.push(firstIndex + i);
    }
    return this.#entries.length > 0;
  }

  /** The members in the last configuration entry at or before `index`, or undefined if there is none. */
  at(index: number): readonly number[] | undefined {
    // Drop the entries that have been overwritten or compacted.
    this.#entries = this.#entries.filter((at) => this.#log.typeAt(at) === EntryType.members);
    const last = this.#entries.findLast((at) => at <= index);
    return last === undefined ? undefined : decodeMembers(this.#log.entryAt(last).data);
  }
}

/** Encodes the payload of a configuration entry. */
export function encodeMembers(ids: readonly number[]): Uint8Array {
  return encode(ids);
}

/** @throws BadMessageError if `data` is not a valid member list. */
export function decodeMembers(data: Uint8Array): readonly number[] {
  return checkMembers(decode(data));
}

/** @throws BadMessageError if `value` is not a valid member list. */
export function checkMembers(value: unknown): readonly number[] {
  if (Array.isArray(value) && canBeMembers(value)) return value as number[];
  throw new BadMessageError(`members must be 1 to ${MAX_MEMBERS} distinct ids from 0 to ${MAX_SERVER_ID}`);
}
