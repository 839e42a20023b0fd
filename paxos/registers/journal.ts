// The storage format of an acceptor of single-decree Paxos (acceptor-store.ts): a journal with one row for each
// promise, vote or trim, and a snapshot of all registers.

import { assert, decode, encode } from "../../runtime/index.js";
import type { Row } from "../../storage/index.js";
import type { AcceptorState } from "./acceptor.js";
import type { Ballot } from "./ballot.js";
import type { Register } from "./messages.js";

/**
 * A journaled request that changed an acceptor's state. Replaying the records in order restores that state. A register
 * is one version of one key. A vote's `author` is the ballot in which its value was first proposed. A trim drops the
 * versions of a key that are lower than `below`.
 */
export type JournalRecord =
  | (Register & { readonly kind: "promise"; readonly ballot: Ballot })
  | (Register & { readonly kind: "vote"; readonly ballot: Ballot; readonly value: unknown; readonly author: Ballot })
  | { readonly kind: "trim"; readonly key: string; readonly below: number };

/** One key in a snapshot. */
export interface StoredKey {
  readonly key: string;
  readonly trimmedBelow: number;
  readonly registers: readonly (readonly [version: number, state: AcceptorState])[];
}

// Each stored row starts with one of these tags. A value is encoded separately, so it may nest as deeply as in a
// message.
const PROMISE = 0;
const VOTE = 1;
const TRIM = 2;
/** The number of fields in a row, by its tag. */
const LENGTHS = [5, 8, 3];
/** The position of the key in every record. */
const KEY_AT = 1;
/** A register in a snapshot. Each pair of numbers is a ballot: the promised one, the vote's, and the value's author. */
type StoredRegister = [version: number, number, number, number, number, value: Uint8Array, number, number];
/**
 * A vote's row: the tag, the key, the version, the ballot's two numbers, the value, and the author's two numbers. A
 * promise ends after the ballot. A trim has only three fields, with `below` in the place of the version.
 */
type StoredRecord = [
  kind: number,
  string,
  number,
  number,
  number,
  value: Uint8Array,
  authorN: number,
  authorId: number,
];

export function encodeRow(record: JournalRecord): Row {
  const { kind, key } = record;
  if (kind === "trim") return [TRIM, key, record.below];
  const { version, ballot } = record;
  const head = [kind === "promise" ? PROMISE : VOTE, key, version, ballot.n, ballot.proposerId];
  return kind === "promise" ? head : [...head, encode(record.value), record.author.n, record.author.proposerId];
}

/**
 * Decodes a row of `encodeRow`, or one of version 0.1, which wrapped the encoded tuple in the last field of another
 * row.
 * @throws InvariantError if the storage does not belong to an acceptor.
 */
export function decodeRow(row: Row): JournalRecord {
  const [, , old] = row;
  const tuple = old instanceof Uint8Array ? decode(old) : row;
  const isOurs =
    Array.isArray(tuple) && LENGTHS[tuple[0] as number] === tuple.length && typeof tuple[KEY_AT] === "string";
  assert(isOurs, "this storage holds no acceptor's journal; give each acceptor its own storage");
  const [kind, key, version, n, proposerId, value, authorN, authorId] = tuple as StoredRecord;
  if (kind === TRIM) return { kind: "trim", key, below: version };
  const at = { key, version, ballot: ballotOf(n, proposerId) };
  if (kind === PROMISE) return { kind: "promise", ...at };
  return { kind: "vote", ...at, value: decode(value), author: ballotOf(authorN, authorId) };
}

export function encodeSnapshot(keys: readonly StoredKey[]): Uint8Array {
  return encode(
    keys.map(({ key, trimmedBelow, registers }) => [
      key,
      trimmedBelow,
      registers.map(([version, { lastBallot, votedBallot, votedValue, author }]) => [
        version,
        lastBallot.n,
        lastBallot.proposerId,
        votedBallot.n,
        votedBallot.proposerId,
        encode(votedValue),
        author.n,
        author.proposerId,
      ]),
    ]),
  );
}

export function decodeSnapshot(bytes: Uint8Array): StoredKey[] {
  const keys = decode(bytes) as [string, number, StoredRegister[]][];
  return keys.map(([key, trimmedBelow, registers]) => ({
    key,
    trimmedBelow,
    registers: registers.map(([version, n, id, votedN, votedId, value, authorN, authorId]) => {
      const lastBallot = ballotOf(n, id);
      const votedBallot = ballotOf(votedN, votedId);
      const author = ballotOf(authorN, authorId);
      return [version, { lastBallot, votedBallot, votedValue: decode(value), author }] as const;
    }),
  }));
}

function ballotOf(n: number, proposerId: number): Ballot {
  return { n, proposerId };
}
