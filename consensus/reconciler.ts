// Carries out a membership change on the leader, like a Kubernetes controller: it compares the group's members with the
// desired ones, and takes the next step that membership-steps.ts plans.

import { checkOptions, type Clock, type TimerHandle } from "../runtime/index.js";
import { defaultReplicaConfig, MembersBusyError } from "./core/index.js";
import { KilledError, NotLeaderError, TransferError } from "./errors.js";
import { hasReached, nextStep, type DesiredMembers, type LeaderView, type MemberStep } from "./membership-steps.js";
import type { ReplicatedLog, ReplicaStatus } from "./types.js";

export { hasReached, nextStep } from "./membership-steps.js";
export type { DesiredMember, DesiredMembers, LeaderView, MemberStep } from "./membership-steps.js";

/** A reconciler with work to do checks the followers this many times per election timeout. */
const POLLS_PER_TIMEOUT = 10;
/**
 * A learner counts as caught up if it lags by less than an election timeout. If its disk or link is slow, it may lag by
 * up to this much more.
 */
const MAX_SLOW_LAG_MS = 6000;

/** A step that fails with one of these errors is not reported to `onError`. */
const TRANSIENT_ERRORS = [NotLeaderError, TransferError, MembersBusyError, KilledError];

export interface ReconcilerOptions {
  readonly log: ReplicatedLog;
  readonly clock: Clock;
  /**
   * Returns the members that the group should have, or null to leave them as they are. Call `wake` when the result
   * changes.
   */
  readonly desired: () => DesiredMembers | null;
  /** The log's `electionTimeoutMinMs`. A learner is promoted once it lags by less. */
  readonly electionTimeoutMs?: number;
  /** Is asked repeatedly whether a learner that has caught up may get its vote. By default it may. */
  readonly mayPromote?: (id: number) => boolean;
  /** Is asked repeatedly whether the unwanted voters that are alive may be removed. By default they may. */
  readonly mayRemove?: () => boolean;
  /** Called before each change and each leadership transfer. */
  readonly onStep?: (step: MemberStep) => void;
  /**
   * Called if a step fails unexpectedly. The step is retried after an election timeout. A change of leader, a failed
   * transfer, another change in progress and a stopped server are expected, and not reported.
   */
  readonly onError?: (error: Error) => void;
}

/**
 * A control loop that moves a group's members to the desired ones, one `nextStep` at a time, while its server leads. It
 * keeps nothing that a new leader would need. It has no timer unless its server leads a group that differs from the
 * target.
 */
export class Reconciler {
  readonly #options: ReconcilerOptions;
  readonly #timeoutMs: number;
  readonly #unsubscribe: readonly (() => void)[];
  #timer: TimerHandle | null = null;
  /** True while a change of members or a leadership transfer is awaited. */
  #isStepping = false;
  #isStopped = false;
  /** The commit index at the first poll after the last change of members or of leader. */
  #lastChangeIndex: number | null = null;
  /** Recent samples of the commit index, oldest first. They tell how far a learner lags in time. */
  #samples: { readonly at: number; readonly index: number }[] = [];

  constructor(options: ReconcilerOptions) {
    checkOptions("Reconciler", options, [
      "log",
      "clock",
      "desired",
      "electionTimeoutMs",
      "mayPromote",
      "mayRemove",
      "onStep",
      "onError",
    ]);
    this.#options = options;
    this.#timeoutMs = options.electionTimeoutMs ?? defaultReplicaConfig.electionTimeoutMinMs;

    const restart = (): void => {
      this.#lastChangeIndex = null;
      this.#samples = [];
      this.wake();
    };
    this.#unsubscribe = [options.log.onStateChange(restart), options.log.onMembers(restart)];
    this.wake();
  }

  /** Tells the reconciler that the desired members may have changed. */
  wake(): void {
    this.#schedule(0);
  }

  /** Takes no further steps. A change that is in the log already may still commit. */
  stop(): void {
    this.#isStopped = true;
    for (const unsubscribe of this.#unsubscribe) unsubscribe();
    // A stopped reconciler has no target, so this only cancels the timer.
    this.wake();
  }

  /** Returns the desired members if this server has to work towards them, and otherwise null. */
  #target(): DesiredMembers | null {
    const { desired, log } = this.#options;
    if (this.#isStopped || !log.getState().isLeader) return null;
    const target = desired();
    if (target === null) return null;

    const { committed } = log.members();
    const isOutdated = target.generation < committed.generation;
    return isOutdated || hasReached(committed, target) ? null : target;
  }

  /** Makes sure that a poll follows if there is work to do, and cancels the next poll if there is none. */
  #schedule(delayMs: number): void {
    const { clock } = this.#options;
    if (this.#target() === null) {
      if (this.#timer !== null) clock.clearTimeout(this.#timer);
      this.#timer = null;
      // An old sample would make a learner count as caught up although it lacks everything committed since.
      this.#samples = [];
    } else if (this.#timer === null && !this.#isStepping) {
      this.#timer = clock.setTimeout(() => void this.#poll(), delayMs);
    }
  }

  async #poll(): Promise<void> {
    this.#timer = null;
    let delayMs = this.#timeoutMs / POLLS_PER_TIMEOUT;

    const step = this.#nextStep();
    if (step?.type === "change" || step?.type === "transfer") {
      const { log, onError, onStep } = this.#options;
      this.#isStepping = true;
      try {
        onStep?.(step);
        await (step.type === "change" ? log.changeMembers(step.members) : log.transferLeadership(step.to));
      } catch (error) {
        // Back off after a failure, above all because each attempt at a transfer may stop the writes for a while. A
        // NotLeaderError needs no backoff: it only means that leadership has moved.
        if (!(error instanceof NotLeaderError)) delayMs = this.#timeoutMs;
        if (!TRANSIENT_ERRORS.some((kind) => error instanceof kind)) onError?.(error as Error);
      }
      this.#isStepping = false;
      this.#samples = [];
    }

    this.#schedule(delayMs);
  }

  #nextStep(): MemberStep | null {
    const { log } = this.#options;
    const target = this.#target();
    const status = log.status();
    const { committed, isChanging } = log.members();
    // A leader is "settled" once it has committed an entry of its own term.
    if (target === null || isChanging || !status.isSettled) return null;
    return nextStep(committed, target, this.#sampleProgress(status));
  }

  /** Records a sample of the commit index, and returns what `nextStep` needs to judge the followers. */
  #sampleProgress({ commitIndex, followers, id }: ReplicaStatus): LeaderView {
    const now = this.#options.clock.now();
    const samples = this.#samples;
    samples.push({ at: now, index: commitIndex });

    // Under load, a learner with a slow disk or link always lags by the time that it takes to store an entry.
    const learners = followers.filter((follower) => !follower.isVoter);
    const slowestStoreMs = Math.max(0, ...learners.map((learner) => learner.slowStoreMs ?? 0));
    const allowedLagMs = this.#timeoutMs + Math.min(slowestStoreMs, MAX_SLOW_LAG_MS);

    // A learner must have stored what was committed `allowedLagMs` ago. The newest sample of at least that age tells
    // what that was, so drop the first sample while the second one is old enough too.
    const isOldEnough = (sample?: { at: number }): boolean => sample !== undefined && now - sample.at >= allowedLagMs;
    while (isOldEnough(samples.at(1))) samples.shift();

    this.#lastChangeIndex ??= commitIndex;
    const caughtUpIndex = samples[0]?.index ?? commitIndex;
    const { mayPromote, mayRemove } = this.#options;
    return { leader: id, followers, lastChangeIndex: this.#lastChangeIndex, caughtUpIndex, mayPromote, mayRemove };
  }
}
