/**
 * The interfaces that a student's own Raft and key/value server implement, and helpers for writing them.
 * @module kvraft/labs
 */
export { decode, encode } from "../../runtime/index.js";
export type { Clock, Random, Runtime, TimerHandle } from "../../runtime/index.js";
export { makeService } from "../../labrpc/internal.js";
export type { ClientEnd, Service } from "../../labrpc/internal.js";
export type { ApplyMsg } from "../../consensus/index.js";
export { Channel } from "./channel.js";
export type { Clerk, ClerkOptions, KVServer, KVServerOptions, Persister, Raft, RaftOptions } from "./contract.js";
