// The entry point for other modules of this repository. Unlike index.ts, it is not published.

export { roundOf } from "./core/index.js";
export * from "./index.js";
export { type PaxosInput } from "./paxos.js";
export { proposerOf, votesIn } from "./core/index.js";
export type {
  Effect as PaxosEffect,
  InstanceVote,
  PaxosState,
  Reply as PaxosReply,
  Request as PaxosRequest,
  Vote,
} from "./core/index.js";
export { Acceptor, NO_BALLOT } from "./registers/index.js";
