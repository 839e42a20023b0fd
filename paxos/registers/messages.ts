// The RPCs between the proposers and the acceptors of single-decree Paxos. service.ts serves them.

import type { AcceptorState } from "./acceptor.js";
import type { Ballot } from "./ballot.js";

/** One instance of Paxos, which permanently decides the value of `key` at `version`. */
export interface Register {
  readonly key: string;
  /** A non-negative integer. */
  readonly version: number;
}

/** A value, and the ballot under which it was first proposed. */
export interface Proposal {
  readonly value: unknown;
  readonly author: Ballot;
}

/** The RPC methods of an acceptor. */
export const METHODS = {
  /** Phase 1a: requests a promise. Takes a register and `ballot`. */
  prepare: "Acceptor.Prepare",
  /** Phase 2a: requests a vote. Takes a register, `ballot`, `value` and `author`. */
  accept: "Acceptor.Accept",
  /** Announces that a quorum has voted in `ballot` for a register. The proposer does not wait for the reply. */
  learn: "Acceptor.Learn",
  /** Reads the vote of a register or, given only `key`, of the highest version that has one. */
  look: "Acceptor.Look",
  /** Lists the versions of `key` that the acceptor has voted for. */
  versions: "Acceptor.Versions",
  /** Permanently drops the versions of `key` that are lower than `below`. */
  trim: "Acceptor.Trim",
} as const;

export type Method = (typeof METHODS)[keyof typeof METHODS];

/** The register's state before the request, or `Trimmed`, in which case the request had no effect. */
export type PrepareReply = AcceptorState | Trimmed;

/**
 * `lastBallot` is the acceptor's promise before the request. It has voted unless that is above the request's ballot.
 */
export type AcceptReply = { readonly lastBallot: Ballot } | Trimmed;

export interface Trimmed {
  /** Versions of the key below this one were dropped. */
  readonly trimmedBelow: number;
}

export interface VoteReport {
  /** The version that was read, or -1 if the highest was requested and there is none. */
  readonly version: number;
  /** The ballot of the vote, or NO_BALLOT if there is none. */
  readonly votedBallot: Ballot;
  readonly votedValue: unknown;
  readonly author: Ballot;
  /** The acceptor has learned that what it voted for is chosen. */
  readonly isChosen: boolean;
}

export type ReadReply = VoteReport | Trimmed;

/** The versions of a key that have a vote, without their values. */
export interface VersionsReply {
  /** Versions below this one were trimmed. */
  readonly floor: number;
  readonly versions: readonly Pick<VoteReport, "version" | "votedBallot" | "isChosen">[];
}

/** Describes a register for error messages. */
export function nameOf({ key, version }: Register): string {
  return `version ${version} of ${JSON.stringify(key)}`;
}
