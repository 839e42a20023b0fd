// `ReplicatedLog`, the interface through which a service uses Raft or Multi-Paxos, and the types that it returns.
// driver.ts implements it. "The labs" are those of MIT's course 6.824, from which `start` and `applyCh` have their
// names.

import { Internal, type SnapshotBlob, type CallOptions } from "../runtime/index.js";
import type { Service } from "../labrpc/internal.js";
import type { ElectionReason, MemberList, MembersView, ServerStatus } from "./core/index.js";

/** A message from a replicated log to its service. Messages arrive in index order. */
export type ApplyMsg =
  | { type: "command"; index: number; term: number; command: unknown }
  /**
   * The service must replace its state by this snapshot, whose bytes are offered in two forms. `snapshot` is a getter
   * that copies them into one array each time it is read. `data` gives them without a copy, and is valid only until the
   * next message is requested. Raft and Paxos always supply `data`, but a program's own engine need not.
   */
  | { type: "snapshot"; index: number; term: number; snapshot: Uint8Array; data?: SnapshotBlob };

/**
 * Delivers each message once, in order. Requesting a message marks the previous one as applied.
 * @inline
 */
export interface ApplyMessages extends AsyncIterable<ApplyMsg> {
  /** Returns the next message if one is ready, without the cost of a promise. */
  poll?(): ApplyMsg | undefined;
}

/**
 * A server's status, for monitoring and tests. It can be stale by the time it is read, so do not base decisions on it.
 */
export interface ReplicaStatus extends ServerStatus {
  /** Highest index that the consumer of applyCh has finished with. */
  readonly appliedIndex: number;
  readonly killed: boolean;
}

/**
 * How far the applied state of a server is behind its leader.
 * @inline
 */
export interface Lag {
  /**
   * The lag in milliseconds. For example, 200 means that this server has applied everything that the leader had
   * committed 200 ms ago. It is Infinity until the first measurement.
   */
  readonly ms: number;
  /** There is a leader, and everything that it has reported as committed is applied. */
  readonly isCurrent: boolean;
}

/** One server of a replicated log. The labs know it as a Raft server. */
export interface ReplicatedLog {
  /** This server's id, as given by the `ids` option. */
  readonly id: number;
  /**
   * Appends `command` to the leader's log, starts replication and returns immediately. The entry may never commit,
   * because the leader may be deposed. On a non-leader, or after kill(), `index` is -1 and `isLeader` is false.
   * @throws EncodeError if the command cannot be encoded or exceeds `maxEntryBytes`.
   */
  start(command: unknown): { index: number; term: number; isLeader: boolean };
  getState(): { term: number; isLeader: boolean };
  /**
   * Committed commands in order; ends after kill(). Iterate it once. The consumer may call snapshot() inside its loop.
   *
   * After a restart, it begins after the persisted snapshot, and does not deliver that snapshot. The service itself
   * must first restore `persister.readSnapshot()`.
   */
  readonly applyCh: ApplyMessages;
  /**
   * Stores the service's state as of `index` and compacts the log up to there. A single array is copied. A list of
   * arrays is treated as their concatenation and is not copied, so the caller must not modify them afterwards.
   */
  snapshot(index: number, snapshot: Uint8Array | readonly Uint8Array[]): void;
  /**
   * The streaming form of `snapshot`: with disk storage, the whole snapshot is never in memory. Each chunk is copied
   * before the next is requested. Resolves once the log is compacted up to `index`.
   * @throws DiskFullError if the disk is full (nothing has changed; retry later), or any error that `chunks` throws.
   */
  saveSnapshot(index: number, chunks: AsyncIterable<Uint8Array>): Promise<void>;
  /** The server's RPC handlers. Register them on a labrpc Server under the engine's name, "Raft" or "Paxos". */
  readonly service: Service;
  kill(): void;

  /**
   * ReadIndex (dissertation §6.4): resolves once a local read is linearizable. By then this server has confirmed that
   * it was the leader after the call began, and the consumer of applyCh has applied everything committed at that point.
   * @throws NotLeaderError if this server is not the leader or loses leadership; TimeoutError; AbortError.
   */
  readBarrier(options?: CallOptions): Promise<void>;
  /** The id of the last known leader, or null. Clients can use it as a redirect hint. */
  leaderHint(): number | null;
  /**
   * Calls `listener` when this server's term, role or leader changes, and on kill(). Returns a function that
   * unsubscribes.
   */
  onStateChange(listener: () => void): () => void;
  /** Bytes of the persisted log and term/vote, without the snapshot. */
  stateSize(): number;
  status(): ReplicaStatus;
  /**
   * Returns this server's replication lag. The lag is unknown until the leader has committed an entry of its term. So
   * set `config.noopOnElection`, with which each new leader appends an entry at once.
   */
  lag?(): Lag;
  /**
   * Keeps followers and learners current for `durationMs`, so that they can serve reads. The leader sends them its
   * commit index now and within milliseconds of each commit, even if `config.followerBatchMs` lets it delay messages.
   * Does nothing on a follower.
   */
  announceCommits?(durationMs: number): void;
  /**
   * Transfers leadership to `target` (dissertation §3.10), by default the healthy voter with the longest log. Resolves
   * when this server has stepped down for it.
   * @throws NotLeaderError; TransferError if the target did not take over within an election timeout.
   */
  transferLeadership(target?: number, options?: CallOptions): Promise<void>;
  /** Steps down immediately and does not campaign for an election timeout. Does nothing on a follower. */
  stepDown(): void;

  /** The members as this server knows them. */
  members(): MembersView;
  /**
   * Replaces the member list, and resolves once that is committed. Learners and addresses may change freely, but only
   * one voter may come or go, and not the leader. Add a server as a learner, and promote it when it has caught up.
   * @throws NotLeaderError, TimeoutError or AbortError, after which the change may still commit; MembersBusyError until
   * the leader has committed an entry of its term and the last change; InvalidArgumentError if `next` is not a safe
   * step.
   */
  changeMembers(next: MemberList, options?: CallOptions): Promise<void>;
  /**
   * Sets the members with which the log begins, for a program that learns them only after it has started the server.
   * The list is not stored, so repeat the call after each start.
   *
   * All servers must get the same list. No leader may ever have been elected while the log began with another list.
   *
   * A list whose `generation` is 0 can be replaced by a later call. Any other list is final.
   */
  setFirstMembers(list: MemberList): void;
  /** Calls `listener` whenever the result of `members()` has changed. Returns a function that unsubscribes. */
  onMembers(listener: () => void): () => void;

  // The remaining members are for kvraft's own modules.

  /**
   * @internal Stops this server from sending its snapshot to others, as long as the snapshot's index is at most
   * `index`. The service calls it when it has found its state to be wrong. A server that needs a snapshot then waits
   * for a later one, or gets one from another server.
   */
  [Internal.withholdSnapshots]?(index: number): void;
  /**
   * @internal Suspends or resumes this server. A suspended server is a follower that starts no election. The caller
   * must make sure that no messages are delivered to it.
   */
  [Internal.suspend]?(isSuspended: boolean): void;
  /**
   * @internal Hints that the process of server `id` has died (core/early-election.ts). The hint counts only if this
   * server follows server `id`, and has received no message from it after the time `since`.
   */
  [Internal.suspectLeader]?(id: number, since: number): void;
  /** @internal Why this server began its latest election. */
  readonly [Internal.electionReason]?: ElectionReason | undefined;
  /** @internal The first half of `readBarrier`: it does not wait for the consumer of applyCh. @throws NotLeaderError */
  [Internal.confirmLeadership]?(): Promise<void>;
  /** @internal The servers that this one prefers as its successor. */
  [Internal.preferredLeaders]?: readonly number[];
}

/** @inline */
type MemberMethod = "members" | "changeMembers" | "setFirstMembers" | "onMembers";

/**
 * The least that a program must implement to supply its own consensus engine: a `ReplicatedLog` in which the methods
 * for membership are optional. Omitting `symbol` leaves out kvraft's internal members, whose keys are symbols.
 */
export interface BasicLog
  extends Omit<ReplicatedLog, MemberMethod | symbol>, Partial<Pick<ReplicatedLog, MemberMethod>> {}
