import { Window } from "./window.js";

export type Deferral = "reads" | "everything";

/**
 * The leader's view of one follower, like etcd's Progress: its match index, its liveness and the requests in flight to
 * it. Each engine adds its own state transitions.
 */
export abstract class Progress extends Window {
  readonly id: number;
  /**
   * - probe: the match point is unknown, or replies have stopped. The leader sends one message at a time.
   * - replicate: the leader pipelines messages, up to the in-flight limits.
   * - snapshot: the entries that the follower needs are compacted, so the leader sends its snapshot in chunks.
   */
  abstract readonly state: "probe" | "replicate" | "snapshot";
  /** The highest index known to be stored on the follower. It decreases only if the follower has lost data. */
  matchIndex = 0;
  /**
   * The leader gives each request a rising sequence number, `seq`. Requests with a higher one than this were sent after
   * the follower acknowledged `matchIndex`.
   */
  matchSeq = 0;
  /** The next entry to send. */
  nextIndex: number;
  /** The highest commit index that the follower can adopt from the requests sent so far, unless one is lost. */
  sentCommit = 0;
  /** The time of the follower's last reply, for check-quorum (dissertation §6.2). */
  lastReplyAt: number;
  /**
   * Whether the follower has answered this leader at all. Until then `lastReplyAt` is when the leader began to track
   * it.
   */
  hasReplied = false;
  /**
   * Requests with a `seq` up to this one were sent before this leadership, or during an earlier membership of the
   * server.
   */
  seqBeforeTracking = 0;
  /** The latest ReadIndex round that the follower has confirmed. */
  readContext = 0;
  /** Requests lost since the last reply. Only the first is retried immediately, which prevents a retry storm. */
  failures = 0;
  /** True if the network has reported one of the requests in flight as lost. */
  hasLost = false;
  /**
   * The messages that the leader delays and batches, because the quorum does not need this follower, or null for none.
   */
  deferred: Deferral | null = null;
  /** The shortest time that the follower has taken to acknowledge entries. */
  minRoundTripMs = Infinity;
  /** @internal The time that the follower has last taken to acknowledge entries. */
  lastRoundTripMs = 0;
  /** @internal When the entries that this follower has yet to acknowledge were first sent, or Infinity. */
  firstSentAt = Infinity;

  constructor(id: number, nextIndex: number, now: number) {
    super();
    this.id = id;
    this.nextIndex = nextIndex;
    this.lastReplyAt = now;
  }

  /** @deprecated Use `deferred`. */
  get restsFrom(): Deferral | null {
    return this.deferred;
  }

  /** @deprecated Use `minRoundTripMs`. */
  get quickestMs(): number {
    return this.minRoundTripMs;
  }

  /** @deprecated Use `lastReplyAt`. */
  get lastAnswerAt(): number {
    return this.lastReplyAt;
  }

  /** Whether the follower has acknowledged any entry to this leader. */
  get hasStored(): boolean {
    return this.matchIndex > 0;
  }

  /** Whether several requests may be in flight at once. */
  protected override get isOpen(): boolean {
    return this.state === "replicate" || (this.state === "snapshot" && super.isOpen);
  }

  /** Abandons the requests in flight and resumes after the last acknowledged position. Late replies still count. */
  abstract retreat(): void;

  protected override removeAll(): void {
    super.removeAll();
    this.hasLost = false;
  }
}
