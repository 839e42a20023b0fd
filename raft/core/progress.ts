import { assert } from "../../runtime/index.js";
import { Progress, type InflightRequest } from "../../consensus/core/index.js";
import type { Snapshot } from "./messages.js";

/** A rejection lowers the limit on messages in flight only if this many are in flight. Fewer are cheap to resend. */
const MIN_MESSAGES_TO_SHRINK = 32;

/**
 * The leader's view of one follower: nextIndex and matchIndex of Figure 2. In state "probe" the leader sends one append
 * at a time to find where the logs match, then switches to "replicate". Invariant: matchIndex < nextIndex.
 */
export class FollowerProgress extends Progress {
  state: "probe" | "replicate" | "snapshot" = "probe";
  /** The snapshot being sent, in state "snapshot". */
  snapshot: Snapshot | null = null;
  /**
   * A limit on the messages in flight, as in TCP. It grows by one with each acknowledgement of new entries, and
   * `onRejected` shrinks it.
   */
  #congestionWindow = Infinity;

  override canSend(maxMessages: number, maxBytes: number): boolean {
    // If the quorum does not need this follower, the leader may hold back "everything" for a while, to send it in one
    // batch (consensus/core/deferred-replication.ts).
    return this.deferred !== "everything" && super.canSend(Math.min(maxMessages, this.#congestionWindow), maxBytes);
  }

  override sent(request: InflightRequest): void {
    super.sent(request);
    if (this.state === "replicate") this.nextIndex = Math.max(this.nextIndex, request.lastIndex + 1);
  }

  /** Records that the follower's log matches up to `index`. Returns whether matchIndex advanced. */
  acknowledge(index: number): boolean {
    // The appends up to `index` are no longer in flight. Snapshot chunks are acknowledged by offset instead.
    if (this.state !== "snapshot") this.removeUpTo(index);
    if (index <= this.matchIndex) return false;
    this.matchIndex = index;
    this.#congestionWindow++;
    this.nextIndex = Math.max(this.nextIndex, index + 1);
    return true;
  }

  /**
   * Shrinks the congestion window to half of the messages in flight. Call it before a rejection discards them.
   * Otherwise, on a network that reorders messages, most of each large window would be rejected and resent.
   */
  onRejected(): void {
    if (this.inflightMessages >= MIN_MESSAGES_TO_SHRINK) this.#congestionWindow = this.inflightMessages / 2;
  }

  becomeReplicate(): void {
    this.#enterState("replicate", this.matchIndex + 1);
  }

  becomeProbe(nextIndex: number): void {
    this.#enterState("probe", Math.max(nextIndex, this.matchIndex + 1));
  }

  #enterState(state: "probe" | "replicate", nextIndex: number): void {
    this.state = state;
    this.removeAll();
    this.snapshot = null;
    this.nextIndex = nextIndex;
    assert(this.matchIndex < this.nextIndex, "matchIndex < nextIndex");
  }

  becomeSnapshot(snapshot: Snapshot): void {
    this.state = "snapshot";
    this.snapshot = snapshot;
    this.restartAt(0);
  }

  /** Gives up on the requests in flight, after a loss or a timeout, so that their contents are sent again. */
  retreat(): void {
    if (this.state === "replicate") {
      this.becomeProbe(this.matchIndex + 1);
    } else {
      // Forget the requests in flight. A snapshot then resumes at `offset`, its first unacknowledged byte. A probe does
      // not use the offset, and is sent again with the same nextIndex.
      this.restartAt(this.offset);
    }
  }
}
