import type { SnapshotBlob, Random } from "../../runtime/index.js";
import { sizeOf, type Packed, type Row, type StorageWrite, type StoredState } from "../../storage/index.js";
import type { ReplicaConfig } from "./config.js";

/** What an entry means to the engine. The bytes of a command mean something only to the service above. */
export const EntryType = { command: 0, noop: 1, members: 2 } as const;
export type EntryType = (typeof EntryType)[keyof typeof EntryType];

/** One log entry (Raft §5.3; in Paxos the value of one instance); its index is its place in the log. Immutable and shared. */
export interface Entry extends Packed {
  readonly term: number;
  readonly type: EntryType;
  readonly data: Uint8Array;
}

/** A literal, no class: V8 puts those that live long where it need not move them. */
export function makeEntry(term: number, type: EntryType, data: Uint8Array): Entry {
  return { term, size: 1 + sizeOf(term) + sizeOf(type) + sizeOf(data), type, data, toRow };
}

function toRow(this: Entry): Row {
  return [this.term, this.type, this.data];
}

/** Raft figure 13: the state of the service after entry `index`. */
export interface Snapshot {
  readonly index: number;
  readonly term: number;
  readonly data: SnapshotBlob;
  /** Ids of the servers that vote from here on, unless the log names others. */
  readonly members: readonly number[];
}

export interface CoreOptions {
  readonly me: number;
  /** Ids of the servers that vote, unless the stored log names others. */
  readonly members: readonly number[];
  readonly config: Readonly<ReplicaConfig>;
  readonly random: Random;
  readonly stored: StoredState;
  /** Milliseconds; every later `now` must not be smaller. */
  readonly now: number;
}

// ---- events in --------------------------------------------------------------------------------------------------------

/**
 * Each request carries a `seq`, unique in the life of its sender: that ties an answer to what it answers, however late or
 * often it arrives.
 */
export interface Message {
  readonly type: string;
}

export interface RequestMessage extends Message {
  readonly seq: number;
}

export type ReplicaEvent<Q extends RequestMessage, A extends Message> =
  /** Time has passed; due timers run. */
  | { readonly type: "tick" }
  /** A peer asks; answered by exactly one `reply` effect with the same `request`. */
  | { readonly type: "request"; readonly request: number; readonly message: Q }
  | { readonly type: "reply"; readonly from: number; readonly message: A }
  /** The network gave no answer to the request `seq`; it may have arrived all the same. */
  | { readonly type: "unanswered"; readonly to: number; readonly seq: number }
  /** All writes up to this one are durable. */
  | { readonly type: "persisted"; readonly write: number };

// ---- effects out --------------------------------------------------------------------------------------------------------

/** A change to stable storage: the head has term and vote, so that a vote never survives without its term; rows are entries. */
export interface PersistEffect extends StorageWrite {
  readonly type: "persist";
  readonly write: number;
}

/** A part of a snapshot that is not in memory: it must be read, and put into its message, before that leaves. */
export interface Slice {
  readonly data: SnapshotBlob;
  readonly offset: number;
  readonly length: number;
}

export type ReplicaEffect<Q extends RequestMessage, A extends Message> =
  | PersistEffect
  /** Send, but not before write `after` is durable. */
  | { readonly type: "send"; readonly after: number; readonly to: number; readonly message: Q; readonly slice?: Slice }
  /** Answer, but not before write `after` is durable: an answer is a promise. */
  | {
      readonly type: "reply";
      readonly after: number;
      readonly request: number;
      readonly message: A;
      readonly slice?: Slice;
    }
  /** Entries up to `index` may be applied. */
  | { readonly type: "commit"; readonly index: number }
  /** Once write `after` is durable, the service must replace its state by this snapshot. */
  | { readonly type: "restore"; readonly after: number; readonly snapshot: Snapshot }
  /** Reads of these numbers are linearizable after entry `index` is applied. */
  | { readonly type: "readReady"; readonly reads: readonly number[]; readonly index: number }
  /** This server stopped leading before these reads were confirmed. */
  | { readonly type: "readLost"; readonly reads: readonly number[] }
  /** A follower lacks entries, up to `index`, that it had acknowledged to this leader: it has lost data. */
  | { readonly type: "amnesia"; readonly server: number; readonly index: number }
  /** Term, role or known leader changed. */
  | { readonly type: "state" }
  /** A leadership transfer ended. */
  | { readonly type: "transfer"; readonly ok: boolean };

// ---- the state of a server -------------------------------------------------------------------------------------------------

export type Role = "follower" | "precandidate" | "candidate" | "leader";

/** Figures for people and tests; not a basis for decisions, which could be out of date before they are read. */
export interface ServerStatus {
  readonly id: number;
  readonly role: Role;
  readonly term: number;
  readonly votedFor: number | null;
  readonly leader: number | null;
  readonly commitIndex: number;
  /** Highest index that is durable here. */
  readonly durableIndex: number;
  /** The snapshot ends here; the log starts one later. */
  readonly lastIncludedIndex: number;
  readonly lastIncludedTerm: number;
  readonly lastIndex: number;
  readonly lastTerm: number;
  /** Ids of the servers that vote, as far as this one knows. */
  readonly members: readonly number[];
  /** It leads, and has committed everything that earlier leaders may have committed. */
  readonly isSettled: boolean;
  /** While leading: one row a follower. */
  readonly followers: readonly FollowerStatus[];
}

export interface FollowerStatus {
  readonly id: number;
  readonly state: "probe" | "replicate" | "snapshot";
  /** It stores everything up to here. */
  readonly matchIndex: number;
  /** Whether it has acknowledged anything to this leader. */
  readonly hasStored: boolean;
  readonly nextIndex: number;
  readonly inflightMessages: number;
  readonly inflightBytes: number;
  /** Whether it answered within the last election timeout. */
  readonly active: boolean;
}

// ---- the core of an engine ------------------------------------------------------------------------------------------------

/** Where committed entries are found: the log itself is the queue of what is to be applied. */
export interface CommittedEntries {
  /** Up to here they are in the snapshot only. */
  readonly lastIncludedIndex: number;
  entryAt(index: number): Entry;
}

/** A log behind a snapshot. */
export interface ServerLog extends CommittedEntries {
  readonly lastIncludedTerm: number;
  readonly lastIndex: number;
  readonly lastTerm: number;
  /** Undefined where there is no entry. */
  typeAt(index: number): EntryType | undefined;
  /** Bytes of the entry's data; 0 where there is no entry. */
  sizeAt(index: number): number;
}

/** The leader had committed the log up to `index` at time `at`. */
export interface LeaderCommit {
  readonly index: number;
  readonly at: number;
}

/** What the driver looks at. */
export interface ReplicaState {
  readonly me: number;
  readonly term: number;
  readonly leader: number | null;
  readonly commitIndex: number;
  /** The snapshot ends here. */
  readonly snapshotIndex: number;
  /** Writes up to this one are durable. */
  readonly durableWrite: number;
  readonly log: CommittedEntries;
  isLeader(): boolean;
}

/**
 * A consensus engine as a deterministic state machine. Nothing in it waits, draws from the outside, or does I/O: an event
 * goes in with the present time, and effects are collected by `takeEffects()`. Carry them out in order; those with an
 * `after` no sooner than that write is durable.
 */
export interface ReplicaCore<Q extends RequestMessage, A extends Message, S extends ReplicaState> {
  readonly state: S;
  /** Not taken yet. */
  readonly effects: readonly ReplicaEffect<Q, A>[];
  /** The effects since the last call, in the order in which to carry them out. */
  takeEffects(): readonly ReplicaEffect<Q, A>[];
  /** Plain data, which later changes do not touch. */
  describe(): ServerStatus;
  /** The leader's latest commit index. Null without a leader, and until an entry of its term is committed here. */
  leaderCommit?(): LeaderCommit | null;
  /** When the next `tick` is due. It may move later without notice, sooner only within a call. */
  deadline(): number;
  step(now: number, event: ReplicaEvent<Q, A>): void;
  /**
   * Appends commands to the log of a leader; returns the index of the first, or 0 where this server does not lead or is
   * handing over. They are persisted by the effects; call `flush` to send them, once for all that came in one turn.
   */
  propose(now: number, commands: readonly Uint8Array[]): number;
  /** Asks for a read barrier under a number of the caller's; false where this server does not lead. Then `flush`. */
  read(now: number, read: number): boolean;
  /** Sends what proposals and reads have left to send. */
  flush(now: number): void;
  /** The service has put everything up to `index` into `data`. False where that is no news. */
  compact(now: number, index: number, data: SnapshotBlob): boolean;
  /** Starts handing leadership over; false where this server does not lead or knows nobody to hand it to. */
  transfer(now: number, target?: number): boolean;
  stepDown(now: number): void;
}
