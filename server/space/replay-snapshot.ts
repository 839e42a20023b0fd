// The snapshot that follows a long replay, so that the next start need not repeat it. It begins as soon as a key/value
// group has applied the log that it started with, and has no throttle, because the process may be short-lived. A
// closing `openStore` waits for it (closing-snapshot.ts).
//
// For example, a store starts with a snapshot of 60 MB and a log of 90 MB. The log is over half as large as the
// snapshot, so a new snapshot is certain. With a log of 10 MB, the estimates of snapshot-costs.ts decide once the log
// is applied.
//
// A restore leaves no log, but a snapshot in a format that is slow to load. That one is replaced in the same way.

import { ignoreExpected, Internal, poll, type Clock } from "../../runtime/index.js";
import { supports } from "../../service/internal.js";
import { LONG_LOG_BYTES, type GroupSpace } from "./group-space.js";
import type { SpaceKeeper } from "./keeper.js";
import { loadNsOf, replayNsOf } from "./snapshot-costs.js";

/** A log of this fraction of its snapshot's size always gets a new snapshot. */
const CERTAIN_FRACTION = 1 / 2;
/** A log below `LONG_LOG_BYTES` is long too if it has this many commands, such as increments of a few bytes each. */
const MANY_COMMANDS = 100_000;
/** A snapshot with this many keys in rows takes about half a second longer to load than one with pages. */
const MANY_UNPAGED_KEYS = 100_000;
/** Files below this size cannot hold `MANY_COMMANDS` commands or `MANY_UNPAGED_KEYS` keys. */
const MIN_FILE_BYTES = 512 << 10;
const POLL_MS = 10;
/** A closing store stops waiting if its disk has allowed no progress for this long. */
const STALL_MS = 30_000;

export interface ReplaySnapshotOptions {
  readonly files: GroupSpace;
  readonly keeper: SpaceKeeper;
  readonly clock: Clock;
  readonly signal: AbortSignal;
  readonly report: (error: unknown) => void;
}

export class ReplaySnapshot {
  /** Whether the snapshot is being written, or may still begin. */
  isPending = false;
  readonly #options: ReplaySnapshotOptions;
  readonly #isCertain: boolean;

  /** Create it when the group starts. */
  constructor(options: ReplaySnapshotOptions) {
    const { files, report, signal } = options;
    const { kv, raft, snapshotBytes } = files.group;
    this.#options = options;
    this.#isCertain = raft.stateSize() >= Math.max(LONG_LOG_BYTES, CERTAIN_FRACTION * snapshotBytes);
    if (kv === null || !files.takesSnapshots || raft.stateSize() + snapshotBytes < MIN_FILE_BYTES) return;
    this.isPending = true;
    const done = this.#run()
      .catch(ignoreExpected)
      .catch((error: unknown) => {
        if (!signal.aborted) report(error);
      })
      .finally(() => {
        this.isPending = false;
        files.plannedCompaction = undefined;
      });
    if (this.#isCertain && this.#isAlone) files.plannedCompaction = done;
  }

  /**
   * Resolves when the snapshot is written, or is not worth the wait. It also waits for the rest of the replay if a
   * snapshot is certain to follow. @throws the signal's reason
   */
  async untilWritten(signal: AbortSignal): Promise<void> {
    const { clock, files, keeper } = this.#options;
    if (files.replay.loading !== null && !this.#isCertain) return;
    let last = { work: this.#work, atMs: clock.now() };
    await poll(clock, { intervalMs: POLL_MS, signal }, () => {
      if (this.#work !== last.work) last = { work: this.#work, atMs: clock.now() };
      return !this.isPending || keeper.state !== "ok" || files.isBlocked || clock.now() - last.atMs >= STALL_MS;
    });
  }

  /** A number that changes as long as the load or the snapshot advances. */
  get #work(): number {
    const { group, replay } = this.#options.files;
    return replay.loading?.fraction ?? group.service[Internal.progress].savedBytes;
  }

  get #isAlone(): boolean {
    return this.#options.files.group.raft.members().latest.members.length === 1;
  }

  get #hasStopped(): boolean {
    const { failure, suspension } = this.#options.files.group;
    return failure !== null || suspension.cause !== null;
  }

  async #run(): Promise<void> {
    const { clock, files, signal } = this.#options;
    const { raft, service } = files.group;
    await poll(clock, { intervalMs: POLL_MS, signal }, () => this.#hasStopped || files.replay.loading === null);
    if (this.#hasStopped || !this.#isDue()) return;
    service[Internal.hurrySnapshots]();
    try {
      if (service[Internal.isTakingSnapshot]) {
        await poll(clock, { intervalMs: POLL_MS, signal }, () => !service[Internal.isTakingSnapshot]);
      } else if (this.#isAlone) {
        // The log may end with the no-op of the new term. The service never sees that entry, so no snapshot covers it.
        // And after a restore, a snapshot needs a later entry than the one that it replaces.
        const { lastIncludedIndex, lastIndex } = raft.status();
        if (service.lastApplied < lastIndex || lastIndex === lastIncludedIndex) await this.#logNoop();
        await files.compactEarly(signal);
      } else {
        // A plain snapshot leaves the newest entries in the files, for followers that lag.
        await files.group.snapshot();
      }
    } finally {
      service[Internal.hurrySnapshots](false);
    }
  }

  async #logNoop(): Promise<void> {
    const { clock, files, signal } = this.#options;
    const { integrity, raft } = files.group;
    await poll(clock, { intervalMs: POLL_MS, signal }, () => this.#hasStopped || raft.getState().isLeader);
    await integrity.logNoop().catch(ignoreExpected);
  }

  #isDue(): boolean {
    const { files, keeper } = this.#options;
    const { kv, raft } = files.group;
    if (kv === null || files.replay.keepsLog) return false;
    if (kv[Internal.isTakingSnapshot]) return true;
    const log = { bytes: raft.stateSize(), commands: kv[Internal.newCommands] };
    const sizes = kv.status();
    if (keeper.state !== "ok" || !keeper.fitsHistory(sizes.historyBytes)) return false;
    if (kv.store[Internal.unpagedKeys] >= MANY_UNPAGED_KEYS && supports(kv.versions.cluster, "packedPages"))
      return true;
    // A snapshot may have replaced the log already, for example the leader's.
    if (log.bytes < LONG_LOG_BYTES && log.commands < MANY_COMMANDS) return false;
    return this.#isCertain || replayNsOf(log, sizes) > loadNsOf(sizes);
  }
}
