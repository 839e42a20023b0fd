// The mover moves shards between groups. It is a reconciler: it reads the shard map, derives the jobs that would bring
// the shards closer to the newest configuration, starts those that are not running, and aborts those that the map no
// longer calls for. It keeps no state that matters, and needs no lock.
//
// Each pair of groups copies one shard at a time, which keeps every pause short, and pairs do not wait for each other.
// So a dead group holds up only the shards that it owns or should receive. Only a request to the target of a move that
// can be cancelled has a timeout. Other requests wait until a change of the map cancels them.

import {
  Backoff,
  forkRandom,
  getOrMake,
  ignoreExpected,
  KvraftError,
  onAbort,
  type TimerHandle,
} from "../../runtime/index.js";
import type { ShardGroup } from "../config.js";
import { groupsOf, ShardMap, STATE, targetOf, type Leftover, type Placement, type ShardMapState } from "../map.js";
import type { ShardOptions } from "../options.js";
import { ShardKind } from "../protocol.js";
import { DamagedCopyError } from "./copy.js";
import { Groups } from "./groups.js";
import { describeSilence, isUnwanted, Move, type MoveContext, type MoveEvent } from "./move.js";

export interface MoverOptions {
  readonly signal?: AbortSignal | undefined;
  readonly onEvent?: ((event: MoveEvent) => void) | undefined;
  /** Called with each state of the map that the mover has read. A background mover reads it after every change. */
  readonly onState?: ((state: ShardMapState) => void) | undefined;
  /**
   * The mover ends once this configuration or a later one is current, and throws if a move is blocked. Without `until`,
   * it is a *background mover*: it runs until it is aborted, and records the problems of blocked moves in the map.
   */
  readonly until?: number | undefined;
}

/**
 * While jobs are running, the map is read at this interval, in case another mover or a new configuration has made them
 * obsolete.
 */
const POLL_MS = 500;
/** A group counts as silent after one to two of these intervals. */
const SILENCE_MS = 1500;
/** New shards are empty, so a group can create many at once. */
const CREATIONS_PER_GROUP = 16;
/**
 * A drop deletes an old copy of a shard (a leftover). It first probes the group with a read, which needs no disk sync,
 * so that only a group that is up gets the drop's long timeout. If the group is still in the store, the probe's timeout
 * doubles with each failure.
 */
const PROBE_TIMEOUT_MS = 2000;
const DROP_TIMEOUT_MS = 60_000;
/**
 * A background mover stops trying to drop an old copy from a group that has left after this many failures, because the
 * group has been switched off.
 */
const MAX_DROP_FAILURES = 30;
const INITIAL_BACKOFF_MS = 10;
const MAX_BACKOFF_MS = 2000;
/** A retry does not cure these errors. */
const PERMANENT = ["MOVE_BLOCKED", "GROUP_IN_USE", "NOT_PERMITTED", "REFUSED", "VERSION_TOO_LOW", "INVALID_ARGUMENT"];
const CLOSED = ["CLOSED", "STOPPED"];

/** One move or drop. It lasts, through any number of tries, for as long as the map calls for it. */
class Job {
  readonly stop = new AbortController();
  readonly backoff: Backoff;
  isRunning = false;
  failures = 0;
  move: Move | undefined;
  problem: string | undefined;

  constructor(backoff: Backoff) {
    this.backoff = backoff;
  }
}

/** Makes one try. */
type Work = (job: Job) => Promise<void>;

function areAllInPlace(state: ShardMapState): boolean {
  return state.placements.every((placement) => targetOf(state, placement) === null);
}

/**
 * Returns the key of a move's job. A job is replaced whenever its key changes, so the key holds all that makes a
 * running move obsolete.
 */
function keyOfMove(state: ShardMapState, placement: Placement, to: ShardGroup): string {
  const { shard, epoch, owner } = placement;
  // If an operator gives the target up as lost (abandon/), the job must end in any phase. It would otherwise wait for
  // the lost group forever.
  const abandonments = (state.abandoned ?? []).filter(({ group }) => group.name === to.name);
  const abandonedAt = abandonments.map((each) => each.epoch);
  return JSON.stringify([shard, epoch, owner, to, isUnwanted(state, placement), ...abandonedAt]);
}

export class Mover {
  readonly #options: ShardOptions & MoverOptions;
  readonly #context: MoveContext;
  readonly #jobs = new Map<string, Job>();
  readonly #stop = new AbortController();
  #state: ShardMapState | undefined;
  #failure: { readonly error: unknown } | undefined;
  /** Whether the map must be read again without a pause, because it or a job has changed since the last read. */
  #isStale = false;
  #wake: (() => void) | undefined;
  #silenceCheckedAt = 0;

  constructor(options: ShardOptions & MoverOptions) {
    this.#options = options;
    const groups = new Groups({ endsOf: (group) => options.endsOf(group), runtime: options.runtime });
    const emit = (event: MoveEvent): void => options.onEvent?.(event);
    const map = new ShardMap(options.map);
    const { clock } = options.runtime;
    this.#context = {
      map,
      groups,
      reservations: new Map(),
      cancellations: new Map(),
      replyTimes: new Map(),
      disputes: new Map(),
      clock,
      emit,
    };
  }

  /** @throws AbortError once `signal` is aborted. */
  async run(): Promise<void> {
    const { signal: outer, until } = this.#options;
    const { signal } = this.#stop;
    const stop = (): void => {
      this.#stop.abort(outer?.reason);
      this.#onChange();
    };
    if (outer?.aborted === true) stop();
    const release = outer && onAbort(outer, stop);
    if (until === undefined) this.#watch().catch((error: unknown) => this.#fail(error));
    try {
      for (;;) {
        this.#isStale = false;
        const state = await this.#read(signal);
        if (state !== null) {
          this.#options.onState?.(state);
          this.#state = state;
          const isDone = this.#reconcile(state);
          if (isDone) return;
        }

        // An idle background mover need not poll, because its watch wakes it when the map changes.
        const isIdle = until === undefined && state !== null && this.#jobs.size === 0;
        await this.#pause(isIdle ? Infinity : POLL_MS);
        if (this.#failure !== undefined) throw this.#failure.error;
      }
    } finally {
      release?.();
      this.#stop.abort();
      for (const job of this.#jobs.values()) job.stop.abort();
      await this.#context.groups.close();
    }
  }

  /** Returns null if a background mover should try again later. */
  async #read(signal: AbortSignal): Promise<ShardMapState | null> {
    const { map } = this.#context;
    if (this.#options.until !== undefined) return map.read({ signal });
    return map.tryRead({ signal }).catch((error: unknown) => {
      if (signal.aborted || !(error instanceof KvraftError) || CLOSED.includes(error.code)) throw error;
      return null;
    });
  }

  /** Wakes a background mover with each change of the map. */
  async #watch(): Promise<void> {
    const { map, runtime } = this.#options;
    const { signal } = this.#stop;
    while (!signal.aborted) {
      try {
        // The first notice of progress covers the changes that were made before the watch began.
        let isFirst = true;
        for await (const { changes } of map.watch(STATE, { signal, progress: true })) {
          if (isFirst || changes.length > 0) this.#onChange();
          isFirst = false;
        }
      } catch (error) {
        ignoreExpected(error);
      }
      this.#onChange();
      if (!signal.aborted) await runtime.clock.sleep(POLL_MS);
    }
  }

  #onChange(): void {
    this.#isStale = true;
    this.#wake?.();
  }

  #fail(error: unknown): void {
    this.#failure ??= { error };
    this.#onChange();
  }

  async #pause(ms: number): Promise<void> {
    const { clock } = this.#options.runtime;
    if (this.#isStale) return;
    let timer: TimerHandle | undefined;
    await new Promise<void>((resolve) => {
      this.#wake = resolve;
      if (ms < Infinity) timer = clock.setTimeout(resolve, ms);
    });
    if (timer !== undefined) clock.clearTimeout(timer);
  }

  // ---- jobs ---------------------------------------------------------------------------------------------------------

  /** Starts and aborts jobs. Returns true if the mover has reached the configuration `until`, and may end. */
  #reconcile(state: ShardMapState): boolean {
    const { map } = this.#context;
    const { runtime } = this.#options;
    const hasReachedGoal = this.#hasReachedGoal(state);

    // Collect the jobs that the map calls for, by key: moves, marking the configuration as current, and drops.
    const wanted = new Map(hasReachedGoal ? [] : this.#moves(state));
    if (areAllInPlace(state) && state.current < state.config.number) {
      wanted.set(`current ${state.config.number}`, async ({ stop }) => {
        await map.markCurrent(state, { signal: stop.signal });
      });
    }
    for (const leftover of state.leftovers) {
      wanted.set(JSON.stringify(leftover), (job) => this.#drop(state, leftover, job));
    }

    // Abort the jobs that are no longer wanted.
    for (const [key, job] of this.#jobs) {
      if (wanted.has(key)) continue;
      job.stop.abort();
      this.#jobs.delete(key);
    }

    // The mover ends when each remaining job has failed at least once, or none remains. So it tries to drop each
    // leftover, but leaves one that cannot be dropped now to the next mover.
    if (hasReachedGoal && [...wanted.keys()].every((key) => (this.#jobs.get(key)?.failures ?? 0) > 0)) return true;

    this.#releaseUnused(state);

    // Start each wanted job that is not running.
    for (const [key, work] of wanted) {
      const backoff = (): Backoff =>
        new Backoff(forkRandom(runtime.random, "mover"), INITIAL_BACKOFF_MS, MAX_BACKOFF_MS);
      const job = getOrMake(this.#jobs, key, () => new Job(backoff()));
      if (!job.isRunning) void this.#try(job, work);
    }
    this.#reportSilence();
    return false;
  }

  #hasReachedGoal(state: ShardMapState): boolean {
    const { until } = this.#options;
    if (until === undefined || state.current < until) return false;
    // A newer configuration may have set the shards moving again, which is not this mover's business.
    if (state.config.number > until) return true;
    // The first configuration is current from the start, before its shards have been created.
    return areAllInPlace(state);
  }

  /** Releases the connections, reservations and counts that the map gives no more reason to keep. */
  #releaseUnused(state: ShardMapState): void {
    const { cancellations, disputes, groups, reservations } = this.#context;

    // Keep connections only to the groups that the map still mentions.
    const known = groupsOf(state);
    for (const { group } of state.leftovers) known.set(group.name, group);
    groups.retain(known);

    // Release the capacity reserved for a shard that is neither going to that group nor there.
    for (const [shard, { to }] of reservations) {
      const placement = state.placements[shard] as Placement;
      if ((targetOf(state, placement) ?? placement.owner)?.name !== to) reservations.delete(shard);
    }

    // Reset the backoff of the shards that are where they belong.
    for (const counts of [cancellations, disputes]) {
      for (const shard of counts.keys()) {
        if (targetOf(state, state.placements[shard] as Placement) === null) counts.delete(shard);
      }
    }
  }

  /**
   * Returns the next moves of each pair of groups. Those that have begun come first, because their shards may be
   * frozen.
   */
  #moves(state: ShardMapState): [key: string, work: Work][] {
    const perPair = new Map<string, number>();
    const begun = state.placements.filter(({ to }) => to !== null);
    const others = state.isPaused ? [] : state.placements.filter(({ to }) => to === null);
    return [...begun, ...others].flatMap((placement): [string, Work][] => {
      const { owner } = placement;
      const to = targetOf(state, placement);
      if (to === null) return [];
      const pair = `${owner?.name ?? ""} ${to.name}`;
      const key = keyOfMove(state, placement, to);

      // Each try makes a new `Move`. The job keeps it, to report its problems.
      const work: Work = (job) => {
        job.move = new Move(this.#context, state, placement, to, job.stop.signal);
        return job.move.run();
      };

      // A shard that does not fit its target must not keep the pair's other shards from moving.
      if (placement.to === null && (this.#jobs.get(key)?.failures ?? 0) > 0) return [[key, work]];

      const count = (perPair.get(pair) ?? 0) + 1;
      perPair.set(pair, count);
      return count > (owner === null ? CREATIONS_PER_GROUP : 1) ? [] : [[key, work]];
    });
  }

  async #drop(state: ShardMapState, leftover: Leftover, { stop: { signal }, failures }: Job): Promise<void> {
    const { emit, groups, map } = this.#context;
    const { shard, epoch, group } = leftover;
    const isMember = groupsOf(state).has(group.name);
    const probeMs = isMember ? Math.min(PROBE_TIMEOUT_MS * 2 ** failures, DROP_TIMEOUT_MS) : PROBE_TIMEOUT_MS;
    try {
      const drop = [ShardKind.drop, [state.store.id, group.name], shard, epoch] as const;
      await groups.report(group, { signal, timeoutMs: probeMs });
      await groups.submit(group, drop, { signal, timeoutMs: DROP_TIMEOUT_MS });
      emit({ step: "dropped", shard, epoch, from: group.name, to: null });
    } catch (error) {
      if (isMember || !(error instanceof KvraftError)) throw error;

      // The group has left. A background mover tries again for a while, but a mover with a goal has a caller waiting.
      const mayRetry = this.#options.until === undefined && failures < MAX_DROP_FAILURES;
      if (mayRetry) throw error;
      // Hide the leftover until the group joins again.
      return map.shelve(leftover, { signal });
    }
    await map.forget(leftover, { signal });
  }

  /**
   * Tries a job once. The next reconciliation sees whether it has succeeded, and otherwise tries it again after a
   * backoff.
   */
  async #try(job: Job, work: Work): Promise<void> {
    const { runtime, until } = this.#options;
    job.isRunning = true;
    try {
      await work(job);
    } catch (error) {
      if (job.stop.signal.aborted) return;
      if (!(error instanceof KvraftError)) return this.#fail(error);
      // A damaged copy has the code MOVE_BLOCKED too, but a retry starts the copy over and may succeed.
      const isPermanent = PERMANENT.includes(error.code) && !(error instanceof DamagedCopyError);
      if (until !== undefined && job.move !== undefined && isPermanent) return this.#fail(error);
      job.failures++;
      this.#report(job, error.message);
    }

    // Reconcile at once, to start the next jobs, and again after the backoff, when this job may be retried.
    this.#onChange();
    await runtime.clock.sleep(job.backoff.next());
    job.isRunning = false;
    if (!job.stop.signal.aborted) this.#onChange();
  }

  #reportSilence(): void {
    const now = this.#options.runtime.clock.now();
    if (now - this.#silenceCheckedAt < SILENCE_MS) return;
    this.#silenceCheckedAt = now;
    for (const job of this.#jobs.values()) {
      const group = job.move?.checkForSilentGroup();
      if (group !== undefined) this.#report(job, describeSilence(group));
    }
  }

  /** Reports a move's problem, unless it is the one that was reported last. */
  #report(job: Job, problem: string): void {
    const { move, stop } = job;
    if (move === undefined || job.problem === problem) return;
    job.problem = problem;
    move.emit("blocked", { problem });
    if (this.#options.until !== undefined) return;
    this.#context.map
      .report(this.#state as ShardMapState, move.shard, problem, { signal: stop.signal })
      .catch(ignoreExpected);
  }
}
