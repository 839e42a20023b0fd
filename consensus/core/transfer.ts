// Leadership transfer (dissertation §3.10). A leader has one transfer at a time, and a newer one replaces it.
//
// 1. Catch-up: the leader takes writes until the target has stored what was committed when the transfer began.
// 2. Handover: the leader refuses writes, lets the target store the rest, and tells it to campaign.
//
// A handover lasts an election timeout at most, plus a few syncs if the target is slow. Then the leader takes writes
// again, and the transfer fails, unless its caller keeps waiting.
//
// Example: the commit index is 100, and the target's disk stalls at entry 90. The leader goes on writing, up to 130.
// The disk recovers, and the target acknowledges 120, so the handover begins. The target acknowledges 130, is told to
// campaign, and deposes the leader with its higher term. Writes have stopped for two syncs, not for the whole stall.

import type { ReplicaConfig } from "./config.js";
import type { Progress } from "./progress.js";
import type { ServerLog, TransferOptions } from "./types.js";

/** The part of a leader's state that a transfer uses. */
interface Leader {
  readonly commitIndex: number;
  readonly log: ServerLog;
  readonly config: ReplicaConfig;
  readonly now: number;
  readonly voters: readonly Progress[];
  transferTarget: number | null;
  transferDeadline: number;
  isActive(follower: Progress): boolean;
  endTransfer(ok: boolean): void;
}

/** During a handover the target finishes its current sync, syncs the last entries, and syncs its vote. */
const HANDOVER_SYNCS = 3;
/** A slow or stalled target gets at most this much time beyond an election timeout. */
const MAX_DELAY_MS = 10_000;

/** Picks the voter that should lead next: a healthy one, then a preferred one, then the one with the longest log. */
export function pickSuccessor(leader: Leader, { among, preferred = [] }: TransferOptions): Progress | undefined {
  const { now, config } = leader;
  const active = leader.voters.filter((voter) => leader.isActive(voter));
  // The caller may restrict the choice to `among`. If it does not, or none of those is active, any active voter will
  // do.
  const allowed = active.filter(({ id }) => among?.includes(id));
  const candidates = allowed.length > 0 ? allowed : active;

  // A voter's delay is the worst of three signs of slowness.
  const delayOf = (voter: Progress): number => {
    const unacknowledgedMs = now - voter.oldestSentAt;
    const heartbeatOverdueMs = now - voter.lastReplyAt - config.heartbeatMs;
    return Math.max(voter.lastRoundTripMs, unacknowledgedMs, heartbeatOverdueMs);
  };

  // A voter is healthy if its delay is within about twice the lowest. The limit is relative, because all disks may be
  // slow. Even equal disks differ by a factor of two: an entry that arrives during a sync must wait for that sync to
  // end, and then for its own.
  const maxDelayMs = 2 * Math.min(...candidates.map(delayOf)) + config.heartbeatMs;
  const healthy = candidates.filter((voter) => delayOf(voter) <= maxDelayMs);

  const rankOf = ({ id }: Progress): number => (preferred.includes(id) ? preferred.indexOf(id) : preferred.length);
  return healthy.sort((a, b) => rankOf(a) - rankOf(b) || b.matchIndex - a.matchIndex)[0];
}

/**
 * The transfer in progress. Its target and its next deadline are fields of the leader's state. Two flags give its
 * phase:
 *
 *     isHandingOver  hasToldTarget
 *     false          false          Catch-up.
 *     true           false          Handover: the target is storing the last entries.
 *     true           true           Handover: the target is campaigning.
 *     false          true           The handover has timed out, but the target may still win. The leader takes writes,
 *                                   and begins no second handover.
 */
export class Transfer {
  /** The leader refuses writes while this is true. */
  isHandingOver = false;
  /** Whether the leader has told the target to campaign. `ServerCore` sets it when it sends that message. */
  hasToldTarget = false;
  readonly #leader: Leader;
  /** The caller's options: which successors it prefers, and whether it keeps waiting for a stalled target. */
  readonly #options: TransferOptions;
  readonly #mayChangeTarget: boolean;
  readonly #beganAt: number;
  /** The handover begins once the target has stored this index. */
  #catchUpIndex: number;

  constructor(leader: Leader, target: Progress, mayChangeTarget: boolean, options: TransferOptions) {
    this.#leader = leader;
    this.#options = options;
    this.#mayChangeTarget = mayChangeTarget;
    this.#beganAt = leader.now;
    this.#catchUpIndex = leader.commitIndex;
    leader.transferTarget = target.id;

    // If the caller cannot wait, the catch-up fails at its deadline. If the caller can, the deadline is only the first
    // time at which `tick` asks it whether to go on.
    const waitMs =
      options.keepsWaiting === undefined ? this.#phaseTimeoutMs(target) : leader.config.electionTimeoutMaxMs;
    leader.transferDeadline = leader.now + waitMs;
  }

  /** Begins the handover if `follower` is the target and has caught up. */
  checkProgress(follower: Progress): void {
    const leader = this.#leader;
    if (this.isHandingOver || this.hasToldTarget || !leader.isActive(follower)) return;
    if (follower.id !== leader.transferTarget || follower.matchIndex < this.#catchUpIndex) return;
    this.isHandingOver = true;
    leader.transferDeadline = leader.now + this.#phaseTimeoutMs(follower);
  }

  /** Replaces a target that the leader picked and that is not catching up. Ends a wait that has run out of time. */
  tick(): void {
    const leader = this.#leader;
    const { electionTimeoutMinMs, electionTimeoutMaxMs, heartbeatMs } = leader.config;
    const ageMs = leader.now - this.#beganAt;

    const isCatchingUp = !this.isHandingOver && !this.hasToldTarget;
    if (this.#mayChangeTarget && isCatchingUp && ageMs >= electionTimeoutMinMs) {
      // The first choice is taking too long, so drop the preferences, and pick the healthy voter with the longest log.
      leader.transferTarget = pickSuccessor(leader, { ...this.#options, preferred: [] })?.id ?? leader.transferTarget;
    }
    if (leader.now < leader.transferDeadline) return;

    // The deadline has passed. The transfer fails, unless there is time left and the caller keeps waiting.
    if (ageMs >= electionTimeoutMaxMs + MAX_DELAY_MS) return leader.endTransfer(/* ok */ false);
    const keepsWaiting = this.#options.keepsWaiting?.();
    if (!keepsWaiting) return leader.endTransfer(/* ok */ false);

    // Take writes again, and ask the caller again after a heartbeat interval. If the target has been told to campaign,
    // the leader now only waits to be deposed. Otherwise the transfer is back in catch-up, and the next handover begins
    // only once the target has stored all that this one waited for.
    if (this.isHandingOver) this.#catchUpIndex = leader.log.lastIndex;
    this.isHandingOver = false;
    leader.transferDeadline = leader.now + heartbeatMs;
  }

  /**
   * Estimates how long the target waits for a majority's votes. Returns 0 if an election timeout is enough, or if too
   * few voters are active to tell.
   */
  slowVoteMs(): number {
    const { config, transferTarget, voters } = this.#leader;
    const roundTrips = voters
      .filter((voter) => voter.id !== transferTarget && this.#leader.isActive(voter))
      .map((voter) => voter.lastRoundTripMs)
      .sort((a, b) => a - b);

    // `voters` excludes the leader. The target has its own vote and the leader's, and gets the rest of its majority
    // from the fastest other voters. With five servers it needs one more vote, and with three it needs none.
    const majority = Math.floor((voters.length + 1) / 2) + 1;
    const missingVotes = majority - 2;
    if (missingVotes <= 0 || missingVotes > roundTrips.length) return 0;

    const voteMs = roundTrips[missingVotes - 1] as number;
    return voteMs > config.electionTimeoutMaxMs ? voteMs : 0;
  }

  /**
   * Returns the time limit of a catch-up or a handover: an election timeout, plus a few syncs if the target is slow.
   */
  #phaseTimeoutMs(target: Progress): number {
    const { electionTimeoutMaxMs, heartbeatMs } = this.#leader.config;
    const isSlow = this.#leader.isActive(target) && target.lastRoundTripMs > heartbeatMs;
    return electionTimeoutMaxMs + (isSlow ? Math.min(HANDOVER_SYNCS * target.lastRoundTripMs, MAX_DELAY_MS) : 0);
  }
}
