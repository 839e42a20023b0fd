// Makes a group's leader give up leadership when its disk is full, hangs or falls far behind, and before a shutdown. A
// leader with a bad disk keeps sending heartbeats, so no follower would replace it.

import type { ReplicatedLog } from "../../../consensus/index.js";
import type { StorageWrite } from "../../../raft/internal.js";
import { MICROTASK, type Clock, type TimerHandle } from "../../../runtime/index.js";
import { sizeOfRow } from "../../../storage/index.js";
import type { Logger } from "../../../transport/index.js";

/**
 * A leader gives up leadership when more bytes than this wait for its disk: twice the default limit on uncommitted
 * bytes.
 */
const MAX_UNDURABLE_BYTES = 128 << 20;

/** How often a closing leader checks that some node is still left to take over. */
const TRANSFER_POLL_MS = 20;

interface ResignationOptions {
  readonly group: string;
  readonly myid: number;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Called before the leader gives way. */
  readonly onResign?: () => void;
  /** How long a transfer may take before the leader steps down instead. */
  readonly transferTimeoutMs: number;
}

/**
 * Resigns the leadership of one group when another node would lead it better: `giveWay` over a bad disk, and `handOver`
 * before a shutdown.
 */
export class Resignation {
  readonly #getLog: () => ReplicatedLog;
  readonly #options: ResignationOptions;
  #isResigning = false;
  /** The bytes that were passed to the storage and are not durable yet. */
  #undurableBytes = 0;

  /**
   * `logOf` returns the replicated log lazily, because the log writes to its storage while it is still being created.
   */
  constructor(logOf: () => ReplicatedLog, options: ResignationOptions) {
    this.#getLog = logOf;
    this.#options = options;
  }

  get #log(): ReplicatedLog {
    return this.#getLog();
  }

  get #isLeader(): boolean {
    return this.#log.getState().isLeader;
  }

  /**
   * Transfers leadership, or steps down if the transfer fails. Does nothing if this node is not the leader, or if its
   * peers could not elect one without it, because a degraded leader is better than none.
   */
  giveWay(): void {
    if (!this.#isLeader || this.#isResigning || !this.#isReplaceable()) return;
    this.#isResigning = true;
    this.#options.onResign?.();
    this.#log
      .transferLeadership(undefined, { timeoutMs: this.#options.transferTimeoutMs })
      .catch(() => {
        // The transfer has failed, perhaps because the followers' disks have the same problem. Step down only if a
        // majority has stored more of the log than this leader has, which shows that their disks do better.
        if (this.#isReplaceable(this.#log.status().durableIndex)) this.#log.stepDown();
      })
      .finally(() => {
        this.#isResigning = false;
      });
  }

  /**
   * Whether the active followers that have stored entries beyond `beyondIndex` form a majority, and so could replace
   * this leader. With the default of -1, every active follower counts, whatever it has stored.
   */
  #isReplaceable(beyondIndex = -1): boolean {
    const candidates = this.#log
      .status()
      .followers.filter(({ active, matchIndex }) => active && matchIndex > beyondIndex);
    return this.#isMajority(candidates.map(({ id }) => id));
  }

  /** Whether the nodes `ids` include a majority of the voters. */
  #isMajority(ids: readonly number[]): boolean {
    const voters = this.#log.members().latest.members.filter(({ isVoter }) => isVoter);
    return 2 * voters.filter(({ id }) => ids.includes(id)).length > voters.length;
  }

  // ---- handing over before a shutdown -------------------------------------------------------------------------------

  /**
   * Transfers leadership before a shutdown, so that the peers need not wait for an election timeout. Gives up after
   * `timeoutMs`, or as soon as too few voters are connected, as when the whole cluster shuts down. The peers then hold
   * an ordinary election.
   */
  handOver(timeoutMs: number, connected: () => readonly number[]): Promise<void> {
    const { myid } = this.#options;
    const canElectSuccessor = (): boolean => {
      const isOnlyVoter = this.#isMajority([myid]);
      return !isOnlyVoter && this.#isMajority([myid, ...connected()]);
    };
    return this.#transferWhile(timeoutMs, canElectSuccessor);
  }

  /** Transfers leadership, and gives up after `timeoutMs` or as soon as `hasTransferTarget` returns false. */
  async #transferWhile(timeoutMs: number, hasTransferTarget: () => boolean): Promise<void> {
    if (!this.#isLeader || timeoutMs <= 0 || !hasTransferTarget()) return;

    const { clock } = this.#options;
    const noTarget = new AbortController();
    let timer: TimerHandle;
    const check = (): void => {
      if (hasTransferTarget()) {
        timer = clock.setTimeout(check, TRANSFER_POLL_MS);
      } else {
        noTarget.abort();
      }
    };
    timer = clock.setTimeout(check, TRANSFER_POLL_MS);

    try {
      await this.#log.transferLeadership(undefined, { timeoutMs, signal: noTarget.signal });
    } catch (error) {
      this.#options.logger.warn({ group: this.#options.group, err: error }, "leadership transfer failed");
    } finally {
      clock.clearTimeout(timer);
    }
  }

  // ---- noticing a slow or hanging disk ------------------------------------------------------------------------------

  /**
   * Counts the bytes of a write until it is durable. Returns the callback that the storage must call in place of
   * `done`.
   */
  track<E>({ entries }: StorageWrite, done: (error: E) => void): (error: E) => void {
    let bytes = 0;
    for (const row of entries) if (row !== undefined) bytes += sizeOfRow(row);
    this.#undurableBytes += bytes;
    // Handle the disk backlog in a microtask, because the engine is the caller here and is not reentrant.
    if (this.#undurableBytes > MAX_UNDURABLE_BYTES) void MICROTASK.then(() => this.#onBacklog());
    return (error) => {
      this.#undurableBytes -= bytes;
      done(error);
    };
  }

  /**
   * Gives up leadership if the disk falls behind: followers alone can commit, so the leader's unwritten bytes have no
   * bound.
   */
  #onBacklog(): void {
    if (this.#undurableBytes <= MAX_UNDURABLE_BYTES || !this.#isLeader || this.#isResigning) return;
    this.#options.logger.error(
      { group: this.#options.group, bytes: this.#undurableBytes },
      "the disk is falling behind",
    );
    this.giveWay();
  }

  /**
   * Gives up leadership while the disk hangs. The leader's heartbeats continue, so no follower would start an election.
   */
  onHang(oldestWaitMs: number): void {
    if (!this.#isLeader) return;
    const consequence = this.#isReplaceable()
      ? "transferring leadership"
      : "no other node could lead, so this node stays leader";
    this.#options.logger.error({ group: this.#options.group, oldestWaitMs }, `the disk hangs; ${consequence}`);
    this.giveWay();
  }
}
