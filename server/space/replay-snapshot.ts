// The snapshot that follows a long replay, so that the next start need not repeat it. It begins as soon as a key/value
// group has applied the log that it started with, and has no throttle, because the process may be short-lived. A
// closing `openStore` waits for it (closing-snapshot.ts).
//
// For example, a store starts with a snapshot of 60 MB and a log of 90 MB. The log is over half as large as the
// snapshot, so a new snapshot is certain. With a log of 10 MB, the estimates of snapshot-costs.ts decide once the log
// is applied.

import { ignoreExpected, Internal, poll, type Clock } from "../../runtime/index.js";
import { LONG_LOG_BYTES, type GroupSpace } from "./group-space.js";
import type { SpaceKeeper } from "./keeper.js";
import { loadNsOf, replayNsOf } from "./snapshot-costs.js";

/** A log of this fraction of its snapshot's size always gets a new snapshot. */
const CERTAIN_FRACTION = 1 / 2;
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
    this.#isCertain = raft.stateSize() >= CERTAIN_FRACTION * snapshotBytes;
    if (kv === null || !files.takesSnapshots || raft.stateSize() < LONG_LOG_BYTES) return;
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
    const { integrity, raft, service } = files.group;
    await poll(clock, { intervalMs: POLL_MS, signal }, () => this.#hasStopped || files.replay.loading === null);
    if (this.#hasStopped || !this.#isDue()) return;
    service[Internal.hurrySnapshots]();
    try {
      if (service[Internal.isTakingSnapshot]) {
        await poll(clock, { intervalMs: POLL_MS, signal }, () => !service[Internal.isTakingSnapshot]);
      } else if (this.#isAlone) {
        // The log may end with the no-op of the new term. The service never sees that entry, so no snapshot covers it.
        if (service.lastApplied < raft.status().lastIndex) await integrity.logNoop().catch(ignoreExpected);
        await files.compactEarly(signal);
      } else {
        // A plain snapshot leaves the newest entries in the files, for followers that lag.
        await files.group.snapshot();
      }
    } finally {
      service[Internal.hurrySnapshots](false);
    }
  }

  #isDue(): boolean {
    const { files, keeper } = this.#options;
    const { kv, raft } = files.group;
    if (kv === null || files.replay.keepsLog) return false;
    if (kv[Internal.isTakingSnapshot]) return true;
    const log = { bytes: raft.stateSize(), commands: kv[Internal.newCommands] };
    const sizes = kv.status();
    // A snapshot may have replaced the log already, for example the leader's.
    if (log.bytes < LONG_LOG_BYTES || keeper.state !== "ok" || !keeper.fitsHistory(sizes.historyBytes)) return false;
    return this.#isCertain || replayNsOf(log, sizes) > loadNsOf(sizes);
  }
}
