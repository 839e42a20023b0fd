// The service's access to the log on the leader: it proposes entries through `Rsm.submit` (rsm.ts), and turns their
// outcomes into replies for handlers.ts. An entry whose outcome is unknown gives the reply "retry", never a failure,
// because the next leader may still commit it.
//
// Before a client's entry, the leader may have to propose a *settings entry*, which records the size limits of the
// state, and the *log time*. The log time is a clock that all replicas read from the log, so that they agree on which
// sessions are idle.
//
// In a full state, two more settings entries surround each command that may use the reserve (reserve.ts).
//
// A proposal can meet two kinds of backpressure:
// - Too many proposed bytes are not applied yet. `Rsm.submit` then rejects, and the proposal waits for `Rsm.drained`.
// - The log has reached its size bound (compaction.ts). The commands of clients then wait at a queue, the *gate*.

import { type Clock } from "../../runtime/index.js";
import type { ReplicatedLog } from "../../consensus/index.js";
import { sizeOf } from "../../storage/contract.js";
import { firstResults } from "../results.js";
import { BundleEntryAt, EntryKind, type Batch, type Entry } from "../entries.js";
import { OverloadedError } from "../errors.js";
import { Status, type Reply } from "../messages.js";
import type { CatchUp } from "./catch-up.js";
import { replyToError } from "./refusals.js";
import { Reserve, type ReserveOptions } from "./reserve.js";
import type { Rsm } from "./rsm.js";
import type { Sessions, Results } from "./sessions/sessions.js";
import { encodeLimits, type StateLimits } from "../state-machine.js";

/**
 * The leader renews the log time before a write if its last settings entry is older than this fraction of the session
 * idle timeout.
 */
const LOG_TIME_REFRESH_FRACTION = 1 / 6;

/** The results of commands are encoded when they are cached, so a reply takes them as they are. */
const alreadyEncoded = <T>(result: T): T => result;

export interface ProposerOptions<C, R> {
  readonly rsm: Rsm<Entry<C>, Results>;
  readonly state: Sessions<C, R>;
  readonly catchUp: CatchUp;
  readonly clock: Clock;
  readonly limits: StateLimits;
  /** The session idle timeout. */
  readonly idleMs: number;
}

export class Proposer<C, R> {
  /**
   * Computes the state's size limits, in place of the fixed ones in the options. A policy may depend on the limits that
   * earlier leaders have written into the log. So if a policy is set, a new leader applies all earlier entries before
   * it proposes anything (catch-up.ts).
   */
  limitPolicy: (() => StateLimits) | undefined;
  readonly #rsm: Rsm<Entry<C>, Results>;
  readonly #log: ReplicatedLog;
  readonly #catchUp: CatchUp;
  readonly #options: ProposerOptions<C, R>;
  #reserve: Reserve<C> | undefined;
  /** With Paxos, this is set until the entry that lowers the limits after a use of the reserve has its outcome. */
  #lowering: Promise<void> | undefined;
  /** The term and the local time at which this server proposed its last settings entry. */
  #settingsTerm = 0;
  #settingsAtMs = 0;
  /** The highest log time that `logTime` has seen. */
  #logTimeMs = 0;
  /** The local time at which `logTime` first saw that value, or 0 before its first call. */
  #seenAtLocalMs = 0;

  constructor(options: ProposerOptions<C, R>) {
    this.#options = options;
    this.#rsm = options.rsm;
    this.#log = options.rsm.log;
    this.#catchUp = options.catchUp;
  }

  /** Lets some commands exceed the size limits by a reserve. */
  keepReserve(options: ReserveOptions<C>): void {
    this.#reserve = new Reserve(options);
  }

  /**
   * Proposes an entry, and turns its result or error into a reply. A request that was already applied goes through the
   * log again and finds its cached results. Looking them up here would be a read of the replicated state, which needs a
   * read barrier.
   *
   * Under backpressure the entry waits here, because no other server could take it. `hasWaited` is then true for
   * its next try. This uses callbacks instead of async functions, because every write passes here.
   */
  propose<T>(entry: Entry<C>, onResults: (results: Results) => T, hasWaited = false): Promise<T | Reply> {
    const refusal = this.refuseUnlessLeader();
    if (refusal !== null) return Promise.resolve(refusal);
    return this.#submit(entry, hasWaited).then(onResults, (error: unknown) => {
      if (!(error instanceof OverloadedError)) return replyToError(this.#log, error);
      return this.#rsm.drained().then(() => this.propose(entry, onResults, /* hasWaited */ true));
    });
  }

  /**
   * Like `propose`, for the commands of clients, which also wait at the gate while the log is full. Other entries
   * overtake them.
   */
  proposeCommands<T>(entry: Entry<C>, onResults: (results: Results) => T): Promise<T | Reply> {
    const gate = this.#rsm.gate;
    return gate.isOpen ? this.propose(entry, onResults) : gate.hold(() => this.propose(entry, onResults));
  }

  /**
   * Like `proposeCommands`, but it never waits to append. If the entry cannot be appended at once, it is dropped, and
   * the result is null.
   */
  appendNow<T>(entry: Entry<C>, onResults: (results: Results) => T): Promise<T | Reply> | null {
    const rsm = this.#rsm;
    if (this.refuseUnlessLeader() !== null || !rsm.gate.isOpen) return null;
    if (!this.#options.state.isServing || this.#mustCatchUp) return null;
    if (this.#lowering !== undefined || this.#needsReserve(entry)) return null;
    this.#refreshSettings(/* hasWaited */ false);

    // `submit` reports a refusal only through its promise, which is too late here. But it appends synchronously, so it
    // has appended the entry exactly if one more entry is pending now.
    const pendingBefore = rsm.pending.entries;
    const applied = rsm.submit(entry);
    const isAppended = rsm.pending.entries > pendingBefore;
    if (isAppended) return applied.then(onResults, (error: unknown) => replyToError(this.#log, error));

    // The null tells the caller of the refusal, so the rejection is not needed.
    applied.catch(() => {});
    return null;
  }

  /**
   * Converts the results of an entry to a reply. Null results mean that the session does not exist or cannot be opened.
   */
  readonly replyTo = (results: Results): Reply => {
    if (results === null) return [Status.expired, this.#log.id];
    // Send as many of the results as fit into one reply. The client asks again for the rest.
    return [Status.ok, this.#log.id, firstResults(results, alreadyEncoded)];
  };

  /**
   * Submits an entry, preceded by a settings entry (time and limits) if one
   * is due. If the entry `hasWaited` under backpressure, the log time is not renewed now, because that
   * settings entry could take the room that the entry has waited for.
   */
  #submit(entry: Entry<C>, hasWaited: boolean): Promise<Results> {
    // `Rsm.submit` would wait too, but what follows reads the state and counts on appending at once.
    const held = this.#rsm.floor.hold();
    if (held !== null) return held.then(() => this.#submit(entry, hasWaited));

    const needsReserve = this.#needsReserve(entry);
    const mustCatchUp = this.#mustCatchUp || (needsReserve && !this.#catchUp.isDone);
    const wait = mustCatchUp ? this.#catchUp.wait() : this.#lowering;
    if (wait !== undefined) return wait.then(() => this.#submit(entry, hasWaited));

    this.#refreshSettings(hasWaited);
    return needsReserve ? this.#submitWithReserve(entry) : this.#rsm.submit(entry);
  }

  get #mustCatchUp(): boolean {
    return this.limitPolicy !== undefined && !this.#catchUp.isDone;
  }

  #refreshSettings(hasWaited: boolean): void {
    const { clock, idleMs } = this.#options;
    const { term } = this.#log.getState();
    const isLogTimeStale = !hasWaited && clock.now() - this.#settingsAtMs >= idleMs * LOG_TIME_REFRESH_FRACTION;
    if (term !== this.#settingsTerm || isLogTimeStale) this.#submitSettings().catch(() => {});
  }

  // ---- the reserve --------------------------------------------------------------------------------------------------

  /** Whether the entry has a command that may use the reserve, and the state may be full when it is applied. */
  #needsReserve(entry: Entry<C>): boolean {
    if (this.#reserve?.isWantedBy(entry) !== true) return false;
    // A new leader does not know the state's size yet, so it assumes the worst.
    const { limits } = this.#options;
    if (!this.#catchUp.isDone) return Math.min(limits.stateBytes, limits.keys, limits.heapBytes ?? Infinity) < Infinity;
    return this.#reserve.mayBeNeeded(this.limits, this.#rsm.pending.bytes + sizeOf(entry));
  }

  /** Submits the first commands of a batch, between raised and ordinary limits if they may use the reserve. */
  #submitWithReserve(entry: Entry<C>): Promise<Results> {
    const rsm = this.#rsm;
    // If no batch of a bundle has results, each one is proposed again alone (proposal-batcher.ts).
    if (entry[0] === EntryKind.bundle) return Promise.resolve(entry[BundleEntryAt.batches].map(() => []));

    const reserve = this.#reserve as Reserve<C>;
    const { part, share } = reserve.firstPartOf(entry as Batch<C>);
    if (share === 0) return rsm.submit(part);

    // Backpressure may refuse the first of the three entries, but must not separate them.
    const { limits } = this;
    const pendingBefore = rsm.pending.entries;
    const raising = rsm.submit(this.#settingsEntry(reserve.raise(limits, share, this.#log.getState().term)));
    if (rsm.pending.entries <= pendingBefore) return raising;
    raising.catch(() => {});
    const applied = rsm.submitOwn(part);
    const lowering = rsm.submitOwn(this.#settingsEntry(limits)).catch(() => {});

    // With Paxos, a later entry can be chosen even if an earlier one is not, and would then find the limits raised.
    if (this.#log.service.name !== "Raft") this.#lowering = lowering.then(() => (this.#lowering = undefined));
    return applied;
  }

  // ---- the settings entry: size limits and log time -----------------------------------------------------------------

  /** The limits that this server puts into force if it leads. */
  get limits(): StateLimits {
    return this.limitPolicy?.() ?? this.#options.limits;
  }

  /**
   * Resolves once the limits of `limitPolicy` are in force, without waiting for a write. Rejects as `Rsm.submit` does.
   */
  async updateLimits(): Promise<void> {
    const textOf = (limits: StateLimits): string => JSON.stringify(encodeLimits(limits));
    // `Rsm.drained` wakes one waiting caller at a time, and that caller's `submit` wakes the next. So after such a
    // wait, this method must submit an entry even if the limits are already in force, or the others would wait forever.
    let mustWakeNext = false;
    for (;;) {
      if (!this.#catchUp.isDone) await this.#catchUp.wait();
      if (!mustWakeNext && textOf(this.limits) === textOf(this.#options.state.limits)) return;

      try {
        await this.#submitSettings();
        mustWakeNext = false;
      } catch (error) {
        if (!(error instanceof OverloadedError)) throw error;
        await this.#rsm.drained();
        mustWakeNext = true;
      }
    }
  }

  #submitSettings(): Promise<Results> {
    const { clock } = this.#options;
    const { term } = this.#log.getState();
    const isFirstOfTerm = term !== this.#settingsTerm;
    this.#settingsTerm = term;
    this.#settingsAtMs = clock.now();

    // An earlier leader may have left the limits raised, so backpressure must not drop the first entry of a term.
    const entry = this.#settingsEntry(this.limits);
    return isFirstOfTerm ? this.#rsm.submitOwn(entry) : this.#rsm.submit(entry);
  }

  #settingsEntry(limits: StateLimits): Entry<C> {
    return [EntryKind.settings, Math.floor(this.logTime()), ...encodeLimits(limits)];
  }

  /**
   * Estimates the current log time: the latest time in the log, plus the local time since this server first saw it
   * here. A new leader thus continues from its predecessor's last settings entry. The time without a leader is not
   * counted, so an outage does not age the sessions.
   */
  logTime(): number {
    const { clock, state } = this.#options;
    const now = clock.now();
    if (state.timeMs > this.#logTimeMs || this.#seenAtLocalMs === 0) {
      this.#logTimeMs = state.timeMs;
      this.#seenAtLocalMs = now;
    }
    return this.#logTimeMs + now - this.#seenAtLocalMs;
  }

  // ---- the check of leadership --------------------------------------------------------------------------------------

  /**
   * Returns the refusal if this server has failed, rebuilds its state or is not the leader, and otherwise null. It
   * avoids the cost of an Error.
   */
  refuseUnlessLeader(): Reply | null {
    const { failure } = this.#rsm;
    if (failure !== null) return replyToError(this.#log, failure);
    // A server that rebuilds its state may still lead, but must not name itself as the leader to try.
    if (this.#rsm.rebuild.isActive) return [Status.notLeader, this.#log.id, this.#rsm.rebuild.otherLeader];
    return this.#log.getState().isLeader ? null : [Status.notLeader, this.#log.id, this.#log.leaderHint()];
  }
}
