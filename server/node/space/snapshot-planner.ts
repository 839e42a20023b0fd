// Takes the optional snapshots of one key/value group: those beyond what the log's size limit, `maxRaftState`, demands.
// Four pure rules (snapshot-rules.ts) decide whether a snapshot is worth taking, and return a plan for it. This class
// gathers the facts for them, asks each at the right time, and carries out the plans:
//
// - `early` is asked as the log grows.
// - `replay` is asked once, when the group has applied the log that it started with. Until that snapshot is written or
//   ruled out, the group "owes" it.
// - `oversized` is asked every second, and must hold for five.
// - `closing` is asked by the `close()` of an `openStore`, after `close()` has waited for the owed snapshot.
//
// A snapshot is normally throttled, so that it leaves time for requests. A plan may "hurry", which lifts the throttle.

import { remainingOptionsOf, type NodeKVServer } from "../../../kvraft/internal.js";
import { ignoreExpected, poll, TimeoutError, withDeadline } from "../../../runtime/index.js";
import type { CallOptions, Runtime } from "../../../runtime/index.js";
import type { Group } from "../group/group.js";
import { liveBytesOf, stateBytesOf, type GroupSpace } from "./group-space.js";
import type { SpaceKeeper } from "./keeper.js";
import { LONG_LOG_BYTES, RULES, type Facts, type Plan } from "./snapshot-rules.js";

export const SHRINK_CHECK_MS = 1000;
/** The files must stay oversized for this long, because a store that was emptied is often filled again at once. */
const SETTLE_MS = 5000;
const CHECK_AFTER_BYTES = 32 << 10;
/** The minimum time between two early snapshots on disk, because each takes several syncs, however small it is. */
const MIN_INTERVAL_MS = 200;
/** The log at a start is long if it has `LONG_LOG_BYTES`, and at least this fraction of its snapshot's size. */
const LONG_LOG_FRACTION = 1 / 2;
/** Smaller files hold too few commands and keys for the rule `replay`. */
const MIN_FILE_BYTES = 512 << 10;
const POLL_MS = 10;
const NOOP_WAIT_MS = 1000;
/** A closing store stops waiting for the replay's snapshot if its disk has allowed no progress for this long. */
const STALL_MS = 30_000;
/** A slow disk can make the snapshot before closing take far longer than the estimate, so it is given up after this. */
const MAX_CLOSING_MS = 3000;
const CLOSED_TOO_EARLY =
  "close() has timed out before the store had loaded its data and written a snapshot, so the next start is as slow " +
  "as this one. To wait for the snapshot, call close({ timeoutMs: Infinity })";

export interface PlannerOptions {
  readonly group: Group;
  readonly kv: NodeKVServer;
  /** Measures and compacts the group's files. It is undefined if the group keeps its snapshot and log in memory. */
  readonly files: GroupSpace | undefined;
  readonly keeper: SpaceKeeper;
  readonly takesSnapshots: boolean;
  readonly takesEarlySnapshots: boolean;
  readonly runtime: Runtime;
  readonly signal: AbortSignal;
  readonly report: (error: unknown) => void;
}

/** The planner keeps this while the files are oversized. */
interface Oversized {
  /** When the next attempt to shrink the files may begin, and how long the wait for it is. */
  dueAtMs: number;
  waitMs: number;
  /** The log's last index when the files were first found oversized. */
  readonly lastIndex: number;
}

export class SnapshotPlanner {
  /** Whether the snapshot after the replay is being written, or may still begin. */
  owesSnapshot = false;
  readonly #options: PlannerOptions;
  readonly #hadLongLog: boolean;
  /** The number of running plans that hurry. */
  #hurrying = 0;
  /** The size of the log when `onWrite` last triggered a check. */
  #checkedBytes = 0;
  /** When the next early snapshot may begin. It is Infinity while one runs. */
  #earlyAtMs = -Infinity;
  #oversized: Oversized | undefined;
  /** By how much the last snapshot exceeded `liveBytesOf`, which omits, for example, the results that sessions hold. */
  #uncountedBytes = 0;

  /** Create it when the group starts. */
  constructor(options: PlannerOptions) {
    const { files, group, takesSnapshots } = options;
    const logBytes = group.raft.stateSize();
    this.#options = options;
    this.#hadLongLog = logBytes >= Math.max(LONG_LOG_BYTES, LONG_LOG_FRACTION * group.snapshotBytes);
    if (files === undefined || !takesSnapshots || logBytes + group.snapshotBytes < MIN_FILE_BYTES) return;

    this.owesSnapshot = true;
    const done = this.#inBackground(this.#afterReplay(files)).finally(() => {
      this.owesSnapshot = false;
      files.plannedCompaction = undefined;
    });
    // For a lone node with a long log, the rule `replay` will ask for a compaction. Announce it, so that a plain
    // snapshot that falls due meanwhile waits for it. A node of a cluster takes a plain snapshot anyway.
    if (this.#hadLongLog && this.#isAlone) files.plannedCompaction = done;
  }

  /** Call it after each write to the log. A timer would miss a burst, and never fire under a test's fake timers. */
  readonly onWrite = (): void => {
    const bytes = this.#options.group.raft.stateSize();
    if (Math.abs(bytes - this.#checkedBytes) < CHECK_AFTER_BYTES) return;
    this.#checkedBytes = bytes;
    // Check in a microtask, because the engine is in the middle of a step.
    void Promise.resolve().then(() => this.snapshotEarlyIfDue());
  };

  /** Begins an early snapshot if one is due. Also call it periodically, for a log that is applied late. */
  snapshotEarlyIfDue(): void {
    const { files, runtime, signal, takesEarlySnapshots } = this.#options;
    const nowMs = runtime.clock.now();
    if (!takesEarlySnapshots || signal.aborted || nowMs < this.#earlyAtMs) return;
    const plan = this.#ask(RULES.early);
    if (plan === null) return;

    this.#earlyAtMs = Infinity;
    // Snapshots in memory need no syncs, and so no pause between them.
    const nextMs = files === undefined ? -Infinity : nowMs + MIN_INTERVAL_MS;
    void this.#inBackground(this.#take(plan, signal).finally(() => (this.#earlyAtMs = nextMs)));
  }

  /** Call it periodically. @throws the signal's reason, or what the snapshot throws */
  async shrinkIfOversized(signal: AbortSignal): Promise<void> {
    const { files, group, runtime } = this.#options;
    const plan = this.#ask(RULES.oversized);
    if (plan === null) {
      this.#oversized = undefined;
      return;
    }

    const { appliedIndex, lastIndex } = group.raft.status();
    const nowMs = runtime.clock.now();
    this.#oversized ??= { dueAtMs: nowMs + SETTLE_MS, waitMs: SETTLE_MS, lastIndex };
    const oversized = this.#oversized;
    if (nowMs < oversized.dueAtMs) return;

    // A state looks small until its log has been applied, which after a restart needs a leader. So wait for the entries
    // that the log had when the files were found oversized, except any that have been truncated since.
    const mustApplyIndex = Math.min(oversized.lastIndex, lastIndex);
    if (appliedIndex < mustApplyIndex || files?.replay.keepsLog) return;

    // Attempts that do not help back off exponentially.
    oversized.waitMs *= 2;
    oversized.dueAtMs = nowMs + oversized.waitMs;
    const liveBytesBefore = liveBytesOf(group);
    const { lastIncludedIndex } = group.raft.status();
    await this.#take(plan, signal);

    if (group.raft.status().lastIncludedIndex > lastIncludedIndex) {
      // Learn by how much the new snapshot exceeds the estimate. The state may have changed while it was written, so
      // compare it with the larger of the estimates from before and after.
      this.#uncountedBytes = Math.max(0, group.snapshotBytes - Math.max(liveBytesBefore, liveBytesOf(group)));
    }
    if (this.#ask(RULES.oversized) === null) this.#oversized = undefined;
  }

  /**
   * Waits for the replay's snapshot within `limits`, and then spends at most three seconds on the snapshot before
   * closing. It then trims the reserve of preallocated disk space. A crash meanwhile loses nothing, because the log
   * stays until a snapshot has replaced it.
   * @throws TimeoutError, AbortError, or what the snapshot throws
   */
  async beforeClose(limits: CallOptions): Promise<void> {
    const { files, keeper, runtime } = this.#options;
    if (files === undefined) return;
    const { clock } = runtime;
    const beganAt = clock.now();
    const gaveUp = new AbortController();
    try {
      if (this.owesSnapshot && limits.timeoutMs !== 0) await this.#awaitOwed(files, limits, gaveUp.signal);
      const timeoutMs = Math.min(remainingOptionsOf(clock, beganAt, limits).timeoutMs ?? Infinity, MAX_CLOSING_MS);
      if (keeper.state !== "ok" || timeoutMs <= 0) return;
      const compacted = this.#takeClosing(files, timeoutMs, gaveUp.signal).then(() => keeper.stopAndTrim());
      await withDeadline(clock, "the snapshot before closing", { ...limits, timeoutMs }, compacted);
    } finally {
      gaveUp.abort();
    }
  }

  /**
   * Waits for the snapshot after the replay. If the replay itself is not over, it waits only if a snapshot is certain
   * to follow. It gives up if the disk runs short, or if nothing advances for `STALL_MS`.
   */
  async #awaitOwed(files: GroupSpace, limits: CallOptions, signal: AbortSignal): Promise<void> {
    const { keeper, kv, runtime } = this.#options;
    const { clock, warn } = runtime;
    if (files.replay.loading !== null && !this.#hadLongLog) return;

    // `work` is any number that changes with progress: the fraction replayed, and later the bytes saved. NaN differs
    // from every number, so the first poll counts as progress.
    let last = { work: NaN, atMs: 0 };
    const isOver = (): boolean => {
      const work = files.replay.loading?.fraction ?? kv.replica.rsm.progress.savedBytes;
      if (work !== last.work) last = { work, atMs: clock.now() };
      return !this.owesSnapshot || keeper.state !== "ok" || files.isBlocked || clock.now() - last.atMs >= STALL_MS;
    };

    try {
      await withDeadline(clock, "the snapshot after the replay", limits, this.#until(isOver, signal));
    } catch (error) {
      // The limit may be the store's default timeout, which the program never meant for this wait.
      if (error instanceof TimeoutError) warn?.(CLOSED_TOO_EARLY);
      throw error;
    }
  }

  async #takeClosing(files: GroupSpace, timeoutMs: number, signal: AbortSignal): Promise<void> {
    const { group, kv, runtime } = this.#options;
    if (!files.takesSnapshots || group.failure !== null || kv.replica.rsm.isRestoring) return;

    // If a compaction is in progress, `compact` only waits for it. Decide afterwards whether another is needed,
    // because that snapshot lacks the latest writes and deletes.
    if (files.isCompacting) await files.compact(signal);

    // Take no snapshot during the replay, when the state looks smaller than it is. But do not require that every later
    // entry is applied too: while a key has a TTL, the leader keeps logging checkpoints, so one may always be in
    // flight.
    if (files.replay.keepsLog) return;

    // The keys of a large delete count towards the state's size until they are garbage-collected, so finish that first.
    const isCollected = collectSlice(kv);
    if (!isCollected) {
      await poll(runtime.clock, { intervalMs: 1, timeoutMs: timeoutMs / 2, signal }, () => collectSlice(kv));
    }

    const plan = this.#ask((facts) => RULES.closing(facts, timeoutMs));
    if (plan !== null) await this.#take(plan, signal);
  }

  async #afterReplay(files: GroupSpace): Promise<void> {
    const { signal } = this.#options;
    await this.#until(() => this.#hasStopped || files.replay.loading === null, signal);
    const plan = this.#ask(RULES.replay);
    // The constructor may have announced this call as the `plannedCompaction`, for which plain snapshots wait. If the
    // group has gained a member since, the plan is a plain snapshot, which would then wait for itself.
    if (plan?.method === "plain") files.plannedCompaction = undefined;
    if (plan !== null) await this.#take(plan, signal);
  }

  /** No rule is asked about a state that has failed, or is being replaced. */
  #ask(rule: (facts: Facts) => Plan | null): Plan | null {
    const { files, group, keeper, kv, takesSnapshots } = this.#options;
    if (!takesSnapshots || group.failure !== null || kv.replica.rsm.isRestoring) return null;

    const { raft, snapshotBytes, suspension } = group;
    const { lastIncludedIndex, lastIndex } = raft.status();
    const log = { bytes: raft.stateSize(), commands: kv.replica.state.newCommands };
    const sizes = kv.status();
    // The uncounted bytes are part of the snapshot, so a smaller snapshot lowers them for good.
    this.#uncountedBytes = Math.min(this.#uncountedBytes, snapshotBytes);
    return rule({
      isAlone: this.#isAlone,
      isSuspended: suspension.cause !== null,
      isTakingSnapshot: kv.replica.rsm.isTakingSnapshot,
      keepsLog: files?.replay.keepsLog === true,
      hadLongLog: this.#hadLongLog,
      log,
      entries: lastIndex - lastIncludedIndex,
      unapplied: lastIndex - kv.lastApplied,
      sizes,
      stateBytes: stateBytesOf(group),
      keysToPage: kv.replica.state.isServing ? kv.store.unpagedKeys : 0,
      snapshotBytes,
      nextBytes: liveBytesOf(group) + this.#uncountedBytes,
      fileBytes: files?.fileBytes ?? snapshotBytes + log.bytes,
      disk:
        files === undefined
          ? null
          : {
              isOk: keeper.state === "ok",
              isBusy: files.isSaving || keeper.isTight,
              fitsHistory: keeper.fitsHistory(sizes.historyBytes),
              maxResidentBytes: files.maxResidentBytes,
            },
    });
  }

  async #take({ hurry, method, coversLog = false }: Plan, signal: AbortSignal): Promise<void> {
    const { files, group, kv } = this.#options;
    if (hurry) this.#beginHurry();
    try {
      if (method === "join") return await this.#until(() => !kv.replica.rsm.isTakingSnapshot, signal);
      if (method === "plain") return await group.snapshot();

      // A snapshot is taken at the last entry that the service has applied. A no-op entry moves that on, in two cases.
      const { lastIncludedIndex, lastIndex } = group.raft.status();
      // The last snapshot has that index already, as after a restore, or if the state has only dropped its history.
      const lacksNewEntry = kv.lastApplied <= lastIncludedIndex;
      // The snapshot must cover the whole log, which ends with entries that the service never sees.
      const fallsShortOfLog = coversLog && kv.lastApplied < lastIndex;
      if (lacksNewEntry || fallsShortOfLog) {
        await (coversLog ? this.#logNoopAsLeader(signal) : this.#tryNoop(signal));
      }
      await (files?.compact(signal) ?? group.snapshot());
    } finally {
      if (hurry) this.#endHurry();
    }
  }

  #beginHurry(): void {
    this.#hurrying++;
    if (this.#hurrying === 1) this.#options.kv.replica.rsm.hurrySnapshots(true);
  }

  #endHurry(): void {
    this.#hurrying--;
    if (this.#hurrying === 0) this.#options.kv.replica.rsm.hurrySnapshots(false);
  }

  /** Waits until this node leads, and logs a no-op entry. It is only for a lone node, which is sure to be elected. */
  async #logNoopAsLeader(signal: AbortSignal): Promise<void> {
    const { group } = this.#options;
    await this.#until(() => this.#hasStopped || group.raft.getState().isLeader, signal);
    await group.integrity.logNoop().catch(ignoreExpected);
  }

  /** Tries to log a no-op entry, for at most a second. */
  async #tryNoop(signal: AbortSignal): Promise<void> {
    const { group, kv, runtime } = this.#options;
    // `logNoop` may hang without a leader, so wait for its effect instead: that another entry is applied.
    const before = kv.lastApplied;
    const waiting = { intervalMs: POLL_MS, timeoutMs: NOOP_WAIT_MS, signal };
    const advanced = poll(runtime.clock, waiting, () => kv.lastApplied > before);
    const logged = group.integrity.logNoop().catch(ignoreExpected);
    // Only an unexpected error of `logNoop` ends the wait early.
    const rejectsEarly = logged.then(() => advanced);
    await Promise.race([advanced, rejectsEarly]);
  }

  get #isAlone(): boolean {
    return this.#options.group.raft.members().latest.members.length === 1;
  }

  get #hasStopped(): boolean {
    const { failure, suspension } = this.#options.group;
    return failure !== null || suspension.cause !== null;
  }

  async #until(isDone: () => boolean, signal: AbortSignal): Promise<void> {
    await poll(this.#options.runtime.clock, { intervalMs: POLL_MS, signal }, isDone);
  }

  #inBackground(work: Promise<void>): Promise<void> {
    const { report, signal } = this.#options;
    return work.catch(ignoreExpected).catch((error: unknown) => {
      if (!signal.aborted) report(error);
    });
  }
}

/** Does one slice of a store's garbage collection. Returns whether the collection is finished. */
function collectSlice(kv: NodeKVServer): boolean {
  if (!kv.access.isReadable) return false;
  const hasMoreWork = kv.store.work();
  return !hasMoreWork;
}
