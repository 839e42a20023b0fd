/**
 * Multi-Paxos as a replicated log, and single-decree Paxos registers.
 * @module kvraft/paxos
 */
export { makePaxos, type PaxosInput, type PaxosObserver, type PaxosOptions } from "./paxos.js";
export { proposerOf, votesIn } from "./core/index.js";
export { upgradeVotes } from "./version-1.js";
export type {
  Effect as PaxosEffect,
  InstanceVote,
  PaxosState,
  Reply as PaxosReply,
  Request as PaxosRequest,
  Vote,
} from "./core/index.js";
export {
  Acceptor,
  AcceptorFailedError,
  compareBallots,
  makePaxosKV,
  NO_BALLOT,
  Proposer,
  QuorumFailedError,
  startAcceptor,
  TrimmedError,
  type AcceptorOptions,
  type AcceptorServer,
  type AcceptorState,
  type AcceptorStats,
  type Ballot,
  type Outcome,
  type PaxosKV,
  type PaxosKVOptions,
  type Phase,
  type Phase1,
  type Proposal,
  type ProposerOptions,
  type Register,
  type Versioned,
} from "./registers/index.js";
