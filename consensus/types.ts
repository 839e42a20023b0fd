import type { SnapshotBlob, CallOptions } from "../runtime/index.js";
import type { Service } from "../labrpc/index.js";
import type { ServerStatus } from "./core/index.js";

/** What a replicated log hands to the service above it, in order of index. */
export type ApplyMsg =
  | { type: "command"; index: number; term: number; command: unknown }
  /** `snapshot` makes a copy in one piece; `data` are the same bytes without one, until the next message is asked for. */
  | { type: "snapshot"; index: number; term: number; snapshot: Uint8Array; data?: SnapshotBlob };

/** In order; each is handed out once. Asking for the next one says that the one before is done with. */
export interface ApplyMessages extends AsyncIterable<ApplyMsg> {
  /** The next one if it is there already, without the promises that waiting costs. */
  poll?(): ApplyMsg | undefined;
}

/** Figures for people and tests; not a basis for decisions, which could be out of date before they are read. */
export interface ReplicaStatus extends ServerStatus {
  /** Highest index that the consumer of applyCh has finished with. */
  readonly appliedIndex: number;
  readonly killed: boolean;
}

/** How far the applied state of a server is behind its leader. */
export interface Lag {
  /** Everything that the leader had committed this many milliseconds ago is applied. Infinity until that is first true. */
  readonly ms: number;
  /** There is a leader, and everything that it has reported as committed is applied. */
  readonly isCurrent: boolean;
}

/** One server of a replicated log. The labs know it as a Raft server. */
export interface ReplicatedLog {
  /** Of this server; `makeRaft` says how servers get them. */
  readonly id: number;
  /**
   * Appends `command` to the log if this server leads, and starts agreement; returns at once. No guarantee that it will
   * ever commit: the leader may lose its place. Not leading, or after kill(): index -1 and isLeader false.
   * @throws EncodeError where the command cannot be carried, or takes more than `maxEntryBytes`.
   */
  start(command: unknown): { index: number; term: number; isLeader: boolean };
  getState(): { term: number; isLeader: boolean };
  /** Committed commands in order; ends after kill(). Iterate it once. The consumer may call snapshot() inside its loop. */
  readonly applyCh: ApplyMessages;
  /**
   * The service has put everything up to `index` into `snapshot`; the log up to there is dropped. A list of byte strings
   * counts as one stream, and they must not change afterwards; a single one is copied.
   */
  snapshot(index: number, snapshot: Uint8Array | readonly Uint8Array[]): void;
  /**
   * The same for a snapshot that is made piece by piece: with storage on a disk it is never in memory as a whole. Resolves
   * once the log up to `index` is dropped. Each piece is copied before the next one is asked for.
   * @throws DiskFullError: nothing has changed, try again later; what `pieces` throws
   */
  saveSnapshot(index: number, pieces: AsyncIterable<Uint8Array>): Promise<void>;
  /** Register it on a labrpc Server under its own name, that of the engine: "Raft", "Paxos". */
  readonly service: Service;
  kill(): void;

  /**
   * Dissertation §6.4: resolves once a read made now is linearizable, that is when this server was still leader after
   * the call began and the consumer of applyCh has finished with everything committed by then.
   * @throws NotLeaderError when this server does not lead or stops leading; TimeoutError, AbortError.
   */
  readBarrier(options?: CallOptions): Promise<void>;
  /** The id of the leader this server believes in, or null. A hint for clients. */
  leaderHint(): number | null;
  /** Calls `listener` after the term or leadership of this server changed, and at kill(). Returns the unsubscribe. */
  onStateChange(listener: () => void): () => void;
  /** Bytes of the persisted log and term/vote, without the snapshot. */
  stateSize(): number;
  status(): ReplicaStatus;
  /** Needs `noopOnElection`: lag is unknown until the leader has committed an entry of its term. */
  lag?(): Lag;
  /**
   * Dissertation §3.10: hands leadership to `target`, by default to the follower with the longest log. Resolves when this
   * server has stepped down for it.
   * @throws NotLeaderError; TransferError when the target did not take over within an election timeout.
   */
  transferLeadership(target?: number, options?: CallOptions): Promise<void>;
  /** Gives up leadership at once and does not stand again for an election timeout. Does nothing on a follower. */
  stepDown(): void;
}
