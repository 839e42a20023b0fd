import { decode, encode, InvalidArgumentError, integer, type Random, type Runtime } from "../../runtime/index.js";
import type { ClientEnd } from "../../labrpc/index.js";
import type { Ballot } from "./ballot.js";
import type { Register } from "./messages.js";

export interface ProposerOptions {
  readonly register: Register;
  /** All acceptors of the system. */
  readonly acceptors: readonly ClientEnd[];
  readonly runtime: Runtime;
  /** Its first ballot. Default: n = 0, and a `proposerId` from 1 to 2^48 by chance. */
  readonly ballot?: Partial<Ballot>;
  /** Default: a majority of the acceptors. */
  readonly quorum?: number;
}

export function checkKey(key: unknown): string {
  if (typeof key !== "string" || !(key as string & { isWellFormed(): boolean }).isWellFormed()) {
    throw new InvalidArgumentError("a key must be a string, without half a surrogate pair");
  }
  return key;
}

/** Versions count from 0, so that the store can choose the next one, and `-1` can stand for none. */
export const checkVersion = integer();

export function checkRegister({ key, version }: Register): void {
  checkKey(key);
  checkVersion(version, "version");
}

/**
 * A value as it travels: within a message, which takes one level of what `encode` can carry.
 * @throws InvalidArgumentError for undefined, EncodeError for what cannot be carried.
 */
export function encodeValue(value: unknown): Uint8Array {
  if (value === undefined) throw new InvalidArgumentError("a value cannot be undefined; null is one");
  return encode({ value }, "arguments");
}

export function copyOf(value: unknown): unknown {
  return (decode(encodeValue(value)) as { value: unknown }).value;
}

/** Chance keeps the ids of two proposers apart that were never told of each other. */
export function drawProposerId(random: Random): number {
  return random.int(1, 2 ** 48);
}

const proposerId = integer(1);

export function checkProposerId(id: number): number {
  return proposerId(id, "the id of a proposer");
}
