// The contract between a core and its driver. A core is the logic of Raft or Multi-Paxos as a deterministic state
// machine without I/O. The driver (../driver.ts) passes it events, and performs the effects that it returns. Begin with
// `ReplicaCore`, near the end. `Q` is the type of an engine's requests, `A` of its replies, and `S` of its state.
//
// Members with a key like `[Internal.suspend]` are named by symbols, so that only this package's modules can use them.

import { type Internal, type Random, type SnapshotBlob } from "../../runtime/index.js";
import { sizeOf, type Packed, type Row, type StorageWrite, type StoredState } from "../../storage/contract.js";
import type { ReplicaConfig } from "./config.js";
import type { ElectionReason } from "./election-reason.js";
import type { Member, MemberList } from "./member-list.js";
import type { Members } from "./members.js";

/** The kinds of log entry. A command's bytes are opaque to the engine, and only the service interprets them. */
export const EntryType = { command: 0, noop: 1, members: 2 } as const;
/** @inline */
export type EntryType = (typeof EntryType)[keyof typeof EntryType];

/**
 * A log entry (Raft §5.3), or the value of a Paxos instance. It does not store its index. Entries are immutable and
 * shared. They inherit two members for storage from `Packed`: `toRow()` returns the array that is stored, and `size` is
 * the encoded size of that array.
 * @inline
 */
export interface Entry extends Packed {
  readonly term: number;
  readonly type: EntryType;
  readonly data: Uint8Array;
}

/** Creates a log entry. */
export function makeEntry(term: number, type: EntryType, data: Uint8Array): Entry {
  // Entries live long, and V8's garbage collector handles long-lived object literals more cheaply than class instances.
  // The 1 in `size` is the header byte of the encoded array.
  return { term, size: 1 + sizeOf(term) + sizeOf(type) + sizeOf(data), type, data, toRow };
}

function toRow(this: Entry): Row {
  return [this.term, this.type, this.data];
}

/**
 * Raft figure 13: the state of the service after entry `index`.
 * @inline
 */
export interface Snapshot {
  readonly index: number;
  readonly term: number;
  readonly data: SnapshotBlob;
  /**
   * The ids of the voters as of `index`, without the learners. It is empty if the snapshot was taken by a server that
   * was joining the cluster and had not yet learned who the members are.
   */
  readonly members: readonly number[];
  /**
   * All members as of `index`, with learners and addresses. It is absent if the members have never changed. A later
   * configuration entry overrides it.
   */
  readonly memberList?: MemberList | undefined;
  /**
   * The index of the entry that held `memberList`. Raft's InstallSnapshot omits it, so its receiver uses `index`
   * instead.
   */
  readonly membersIndex?: number | undefined;
}

/** The options with which the driver creates a core. */
export interface CoreOptions {
  readonly me: number;
  /** The initial configuration. One in the stored log overrides it. */
  readonly members: readonly number[];
  /**
   * Identifies this server's storage, so that a server with a new disk counts as a new member. If it is absent or "",
   * the server recognizes itself in a member list by its id alone.
   */
  readonly incarnation?: string | undefined;
  /**
   * True for a server that joins an existing cluster: it ignores `members`, and waits until a leader adds it.
   *
   * Pass a function if that is not known at the start. The server then starts with `members`. But while the function
   * returns true, the server counts as joining, and does not campaign until a leader has added it.
   */
  readonly isJoining?: boolean | (() => boolean) | undefined;
  readonly config: Readonly<ReplicaConfig>;
  readonly random: Random;
  readonly stored: StoredState;
  /**
   * @internal A memory limit, which is set only if the storage can read entries back from disk. The log keeps at most
   * this many bytes of committed entries in memory. An incoming snapshot that is larger goes straight to disk.
   */
  readonly memoryBytes?: number | undefined;
  /** @internal The maximum number of compacted entries to retain for a follower that is away. */
  readonly maxLogEntries?: number | undefined;
  /** The current time in milliseconds, on a monotonic clock. */
  readonly now: number;
}

// ---- events in ------------------------------------------------------------------------------------------------------

/** A request or a reply of the protocol. */
export interface Message {
  readonly type: string;
}

export interface RequestMessage extends Message {
  /**
   * A sequence number that is unique until the sender restarts. The sender uses it to tell which request a reply
   * answers, even if the reply is late or duplicated.
   */
  readonly seq: number;
}

export type ReplicaEvent<Q extends RequestMessage, A extends Message> =
  /** Tells the core that time has passed, so that it runs the timers that are due. */
  | { readonly type: "tick" }
  /** A peer's request. The core emits exactly one `reply` effect with the same `request` number. */
  | { readonly type: "request"; readonly request: number; readonly message: Q }
  | { readonly type: "reply"; readonly from: number; readonly message: A }
  /** The outgoing RPC numbered `seq` got no reply. The peer may still have received it. */
  | { readonly type: "unanswered"; readonly to: number; readonly seq: number }
  /** Storage reports that all writes numbered up to `write` are durable. */
  | { readonly type: "persisted"; readonly write: number };

// ---- effects out ----------------------------------------------------------------------------------------------------

/**
 * A write to stable storage. `hardState` holds term and vote together, so that they persist atomically.
 */
export interface PersistEffect extends StorageWrite {
  readonly type: "persist";
  readonly write: number;
}

/** A byte range of a snapshot on disk. The driver reads it into its message before sending. */
export interface Slice {
  readonly data: SnapshotBlob;
  readonly offset: number;
  readonly length: number;
}

export type ReplicaEffect<Q extends RequestMessage, A extends Message> =
  | PersistEffect
  /** Sends a request once write `after` is durable. */
  | {
      readonly type: "send";
      readonly after: number;
      readonly to: number;
      readonly message: Q;
      readonly slice?: Slice;
      /**
       * The recipient, with its address. A Paxos server that lags sets it when it calls the leader, because its own
       * member list may lack the leader, or have an old address.
       */
      readonly member?: Member;
    }
  /** Sends a reply once write `after` is durable, because the peer relies on what the reply acknowledges. */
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
  /** These reads are linearizable once entry `index` is applied. */
  | { readonly type: "readReady"; readonly reads: readonly number[]; readonly index: number }
  /** This server stopped leading before these reads were confirmed. */
  | { readonly type: "readLost"; readonly reads: readonly number[] }
  /** A follower lacks entries, up to `index`, that it had acknowledged to this leader: it has lost data. */
  | { readonly type: "amnesia"; readonly server: number; readonly index: number }
  /**
   * The snapshot up to `index` that `server` sent did not have its checksum. It was discarded, and is transferred
   * again.
   */
  | { readonly type: "badSnapshot"; readonly server: number; readonly index: number }
  /** Term, role or known leader changed. */
  | { readonly type: "state" }
  /** A leadership transfer ended. */
  | { readonly type: "transfer"; readonly ok: boolean };

// ---- the state of a server ------------------------------------------------------------------------------------------

/** The role of a server. A "precandidate" is collecting pre-votes and has not incremented its term yet. */
export type Role = "follower" | "precandidate" | "candidate" | "leader";

/**
 * A server's status, for monitoring and tests. It can be stale by the time it is read, so do not base decisions on it.
 */
export interface ServerStatus {
  readonly id: number;
  readonly role: Role;
  readonly term: number;
  readonly votedFor: number | null;
  readonly leader: number | null;
  readonly commitIndex: number;
  /** The highest log index that is durable on this server. */
  readonly durableIndex: number;
  /** The last index in the snapshot. The log has all later entries, and may retain some earlier ones. */
  readonly lastIncludedIndex: number;
  readonly lastIncludedTerm: number;
  readonly lastIndex: number;
  readonly lastTerm: number;
  /** The ids of the voting servers in this server's latest configuration. */
  readonly members: readonly number[];
  /** The ids of the learners in that configuration, if it has any. */
  readonly learners?: readonly number[];
  /**
   * Whether this server can serve reads: it is the leader and has committed all that earlier leaders may have
   * committed.
   */
  readonly isSettled: boolean;
  /** The progress of each follower. It is empty unless this server is the leader. */
  readonly followers: readonly FollowerStatus[];
}

/** The leader's view of one follower's replication progress, for monitoring. */
export interface FollowerStatus {
  readonly id: number;
  readonly state: "probe" | "replicate" | "snapshot";
  /** The highest index known to be stored on the follower. */
  readonly matchIndex: number;
  /** Whether the follower has acknowledged any entry to this leader. */
  readonly hasStored: boolean;
  readonly nextIndex: number;
  readonly inflightMessages: number;
  readonly inflightBytes: number;
  /** Whether the follower replied within the last election timeout. */
  readonly active: boolean;
  /** Whether it has replied to this leader at all. A silent follower is `active` for the first election timeout. */
  readonly hasReplied?: boolean;
  /** How long the follower's latest acknowledgement of entries took. It is absent unless over a heartbeat interval. */
  readonly slowStoreMs?: number;
  /** False for a learner. */
  readonly isVoter?: boolean;
}

// ---- the core of an engine ------------------------------------------------------------------------------------------

/** Read access to committed entries. The log itself serves as the apply queue. */
export interface CommittedEntries {
  /** Entries up to this index are compacted and exist only in the snapshot. */
  readonly lastIncludedIndex: number;
  entryAt(index: number): Entry;
}

/** The log entries that follow a snapshot. */
export interface ServerLog extends CommittedEntries {
  readonly lastIncludedTerm: number;
  readonly lastIndex: number;
  readonly lastTerm: number;
  /** The entry's type, or undefined if the log has no such entry. */
  typeAt(index: number): EntryType | undefined;
  /** The size of the entry's data in bytes, or 0 if the log has no such entry. */
  sizeAt(index: number): number;
  /** @internal Drops the data of this entry, which must be committed and durable, from memory. */
  pageOut?(index: number): void;
}

/** A sample of the leader's commit index, for measuring lag: it had reached `index` at time `at`. */
export interface LeaderCommit {
  readonly index: number;
  readonly at: number;
}

/** Read access to the member lists in a server's snapshot and log. See `MemberHistory`. */
export interface MemberLists {
  /** The last member list at or before log index `index`. */
  at(index: number): MemberList;
  /**
   * Whether this server was removed from the cluster. Leaders send nothing more to a removed server, so it can find out
   * only by asking other servers. One of them has answered that it has committed up to `index`, and that `list` is in
   * effect there. `ownCommitIndex` is this server's commit index.
   */
  provesRemoval(list: MemberList, index: number, ownCommitIndex: number): boolean;
}

/** The part of a core's state that the driver reads. */
export interface ReplicaState {
  readonly me: number;
  readonly term: number;
  readonly leader: number | null;
  readonly commitIndex: number;
  /** The last index in the snapshot. */
  readonly snapshotIndex: number;
  /** The number of the latest disk write that is durable. All earlier writes are durable too. */
  readonly durableWrite: number;
  readonly log: CommittedEntries;
  /** The members in effect. */
  readonly members: Members;
  readonly memberHistory: MemberLists;
  /** A counter that rises whenever a member list may have been added, dropped or committed. */
  readonly membersVersion: number;
  /** @internal Why this server began its latest election. */
  readonly [Internal.electionReason]?: ElectionReason;
  isLeader(): boolean;
  isChangingMembers(): boolean;
}

/**
 * A consensus engine as a deterministic state machine, without I/O or a clock. The caller passes in each event with the
 * current time and collects the effects with `takeEffects()`. It must execute them in order, and hold back an effect
 * that has an `after` until that write is durable.
 */
export interface ReplicaCore<Q extends RequestMessage, A extends Message, S extends ReplicaState> {
  readonly state: S;
  /** The effects (writes, messages, notifications) that the core has queued and `takeEffects` has not returned yet. */
  readonly effects: readonly ReplicaEffect<Q, A>[];
  /** Removes and returns the effects (writes, messages, notifications) that the core has queued, in execution order. */
  takeEffects(): readonly ReplicaEffect<Q, A>[];
  /** Returns a copy of the server's status as plain data. */
  describe(): ServerStatus;
  /**
   * Returns the leader's latest commit index. Returns null if this server knows no leader, or has not yet committed an
   * entry of that leader's term.
   */
  leaderCommit?(): LeaderCommit | null;
  /** The time at which the next `tick` is due. It can move earlier only during a call into the core. */
  deadline(): number;
  step(now: number, event: ReplicaEvent<Q, A>): void;
  /**
   * Appends commands to the leader's log and returns the index of the first, or 0 if this server is not the leader or
   * is transferring leadership. The effects persist them. Call `flush` once per event-loop tick to send them as a
   * batch.
   */
  propose(now: number, commands: readonly Uint8Array[]): number;
  /**
   * Begins to change the members, unless `next` is in effect already. Returns false if this server is not the leader.
   * Call `flush` afterwards.
   * @throws MembersBusyError; InvalidArgumentError if `next` is not a safe step.
   */
  changeMembers(now: number, next: MemberList): boolean;
  /**
   * Replaces the initial configuration, `CoreOptions.members`. It is for a program that must start the server before it
   * knows who the first members are.
   */
  setFirstMembers?(now: number, list: MemberList): void;
  /**
   * Registers a read under the caller's id, or returns false if this server is not the leader. Call `flush` afterwards.
   */
  read(now: number, read: number): boolean;
  /** For `durationMs`, a leader tells its followers of each commit without waiting for the next heartbeat. */
  announceCommits?(now: number, durationMs: number): void;
  /** Sends the messages for the proposals and reads since the last flush. */
  flush(now: number): void;
  /**
   * Compacts the log with `data`, the service's state as of `index`. Returns false if a snapshot already covers
   * `index`.
   */
  compact(now: number, index: number, data: SnapshotBlob): boolean;
  /** @internal Drops the entries that the log has retained although the snapshot covers them. */
  dropRetained?(): void;
  /** Stops sending snapshots up to `index` to other servers, because the service has found that they may be wrong. */
  withholdSnapshots?(index: number): void;
  /** @internal A suspended server is a follower that starts no election. */
  [Internal.suspend]?(now: number, isSuspended: boolean): void;
  /**
   * @internal Hints that the process of `leader` has died, so that its follower starts a pre-vote early. The hint is
   * ignored if that leader has sent a message after the time `since`.
   */
  [Internal.suspectLeader]?(now: number, leader: number, since: number): void;
  /** Starts a leadership transfer. Returns false if this server is not the leader or there is no target. */
  transfer(now: number, target?: number, options?: TransferOptions): boolean;
  /** Makes a leader a follower, and delays its next campaign by an election timeout. */
  stepDown(now: number): void;
}

/** The options of a leadership transfer: how the leader picks a target if none is named, and how long it waits. */
export interface TransferOptions {
  /** The leader picks one of these voters, unless none of them is active. */
  readonly among?: readonly number[];
  /** Of the healthy voters, the leader picks the first in this list. */
  readonly preferred?: readonly number[];
  /** While this returns true, the leader waits up to 10 s longer for a stalled target, and takes writes meanwhile. */
  readonly keepsWaiting?: (() => boolean) | undefined;
}
