// The entry point for other modules of this repository. Unlike index.ts, it is not published.

export * from "./index.js";
export { decodeMembers, makeEntry, unpackMembers } from "../consensus/index.js";
export { WIRE, type Reply, type Request } from "./core/index.js";
export { type RaftInput } from "./raft.js";
export type { Effect as RaftEffect, RaftState, Reply as RaftReply, Request as RaftRequest } from "./core/index.js";
export { BadMessageError, EntryType, RefusedMessageError, type Entry, type Snapshot } from "../consensus/index.js";
