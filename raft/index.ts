/**
 * Raft: a replicated log, its storage contract and the quorum functions.
 * @module kvraft/raft
 */
export { makeRaft, type RaftInput, type RaftObserver, type RaftOptions } from "./raft.js";
export type { Effect as RaftEffect, RaftState, Reply as RaftReply, Request as RaftRequest } from "./core/index.js";
export {
  BadMessageError,
  committedIndex,
  defaultReplicaConfig as defaultRaftConfig,
  EntryType,
  jointCommittedIndex,
  jointVoteResult,
  KilledError,
  MembersBusyError,
  NotLeaderError,
  Persister,
  RefusedMessageError,
  StorageFailedError,
  TransferError,
  voteResult,
  type ApplyMsg,
  type BasicLog as Raft,
  type Entry,
  type FollowerStatus,
  type Member,
  type MemberList,
  type MembersView,
  type ReplicatedLog,
  type TransferWish,
  type ReplicaConfig as RaftConfig,
  type ReplicaStatus as RaftStatus,
  type Role,
  type Snapshot,
  type Storage,
  type StorageWrite,
  type StoredState,
  type VoteResult,
} from "../consensus/index.js";
export type { SnapshotBlob } from "../runtime/index.js";
export * from "./deprecated.js";
