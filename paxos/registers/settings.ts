// The options of a single-decree Paxos proposer, and the validation of keys, versions, values and proposer ids.

import { decode, encode, InvalidArgumentError, integer, type Random, type Runtime } from "../../runtime/index.js";
import type { ClientEnd } from "../../labrpc/internal.js";
import type { Ballot } from "./ballot.js";
import type { Register } from "./messages.js";

/** The options of a `Proposer`, which runs single-decree Paxos on one register. */
export interface ProposerOptions {
  readonly register: Register;
  /** All acceptors of the system. */
  readonly acceptors: readonly ClientEnd[];
  readonly runtime: Runtime;
  /** The first ballot. Default: n = 0, and a random `proposerId` from 1 to 2^48. */
  readonly ballot?: Partial<Ballot>;
  /** Default: a majority of the acceptors. */
  readonly quorum?: number;
}

export function checkKey(key: unknown): string {
  if (typeof key !== "string" || !(key as string & { isWellFormed(): boolean }).isWellFormed()) {
    throw new InvalidArgumentError("a key must be a string without unpaired surrogates");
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
 * Encodes a value nested in an object, as in a message, so that the depth limit of `encode` applies equally.
 * @throws InvalidArgumentError for undefined; EncodeError for a value that cannot be encoded.
 */
export function encodeValue(value: unknown): Uint8Array {
  if (value === undefined) throw new InvalidArgumentError("a value cannot be undefined; use null instead");
  return encode({ value }, "arguments");
}

export function copyOf(value: unknown): unknown {
  return (decode(encodeValue(value)) as { value: unknown }).value;
}

/** Returns a random id, so that proposers get distinct ids without coordination. */
export function randomProposerId(random: Random): number {
  return random.int(1, 2 ** 48);
}

const proposerId = integer(1);

export function checkProposerId(id: number): number {
  return proposerId(id, "the id of a proposer");
}
