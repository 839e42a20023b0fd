/**
 * The student's side of kvraft's tester for the MIT 6.824 labs: the interfaces that solutions implement, helpers for
 * writing them, and the shipped solutions on which a later lab can build.
 * @module kvraft/labs
 */
export { decode, encode } from "../../runtime/index.js";
export type { Clock, Random, Runtime, TimerHandle } from "../../runtime/index.js";
export { makeService } from "../../labrpc/internal.js";
export type { ClientEnd, Service } from "../../labrpc/internal.js";
export type { ApplyMsg } from "../../consensus/index.js";
export { Channel } from "./channel.js";
export type {
  Clerk,
  ClerkOptions,
  KVServer,
  KVServerOptions,
  PaperNames,
  Persister,
  Raft,
  RaftOptions,
} from "./contract.js";
export type {
  GetResult,
  KVSrv,
  Lock,
  PutResult,
  Rsm,
  RuntimeOptions,
  StateMachine,
  SubmitResult,
  VersionedClerk,
} from "./contract-2025.js";
export type { ShardConfig, ShardGroup } from "../../shards/internal.js";
export { FIRST_GROUP, ownerOf, SHARD_COUNT, shardOfKey } from "./shards/contract.js";
export type { ShardClientOptions, ShardCtrler, ShardGroupOptions } from "./shards/contract.js";
export { SHARD_COUNT_2023, shardOfKey2023 } from "./shards/contract-2023.js";
export type { ConfigClerk, ShardClerkOptions, ShardServerOptions } from "./shards/contract-2023.js";
export { makeKVSrvClerk, startKVSrv } from "./shipped/kvsrv.js";
export { makeRaft, makeRsm } from "./shipped/rsm.js";
export { makeConfigClerk, startConfigServer } from "./shipped/shards-2023.js";
