// Scrubbing reads a group's log and snapshot files back and verifies their checksums, so that damage is found while the
// node still has its state in memory. integrity.ts runs it, periodically and for `kvraft verify`.
//
// The repair of a damaged file is a new snapshot, which makes the file unnecessary. The same repair replaces all files
// after a replica whose state had diverged from the majority's has copied the right state (rebuilder.ts).

import { MICROTASK, poll, type Clock } from "../../../runtime/index.js";
import type { CorruptLogError, DurableStorage } from "../../../storage/index.js";
import { reportTo, type Logger } from "../../../transport/index.js";

/** The rates of a scrub in the background, and while an operator waits. */
const BACKGROUND_BYTES_PER_MS = 8000;
const URGENT_BYTES_PER_MS = 200_000;
/** A repair that has not worked is repeated with exponential backoff, because each attempt writes the whole state. */
const MIN_RETRY_MS = 1000;
const MAX_RETRY_MS = 60_000;
/**
 * A damaged log segment can be dropped only once a snapshot covers the highest index that was ever written to it. If
 * the log was truncated since, that index may lie far beyond the log's end, and an idle group reaches it only through
 * no-op entries. So each attempt at a repair logs this many times more of them than the last.
 */
const NOOP_GROWTH = 16;
const MAX_NOOPS = 1024;
const POLL_MS = 50;

export interface ScrubberOptions {
  readonly group: string;
  /** `scrub` reads all files back. `condemn` marks all present files as damaged, so that a repair replaces them. */
  readonly storage: Required<Pick<DurableStorage, "scrub" | "condemn" | "stats">>;
  readonly replica: { readonly lastApplied: number; snapshot(): Promise<void> };
  /** False if the settings turn snapshots off. The state machine may then be unable to take one. */
  readonly takesSnapshots: boolean;
  /** Asks the leader for a log entry without an effect. */
  readonly logNoop: () => Promise<unknown>;
  readonly clock: Clock;
  readonly logger: Logger;
}

/**
 * Scrubs the files of one group in the background. The state in memory is intact, so a new snapshot replaces a damaged
 * file.
 */
export class Scrubber {
  readonly #options: ScrubberOptions;
  readonly #stopped = new AbortController();
  readonly #report: (error: unknown) => undefined;
  #repairing: Promise<void> | undefined;

  constructor(options: ScrubberOptions) {
    this.#options = options;
    this.#report = reportTo(options, "a scrub or repair has failed; retrying", this.#stopped.signal);
  }

  stop(): void {
    this.#stopped.abort();
  }

  onDamage({ file, offset, reason }: CorruptLogError): void {
    const { group, logger, storage, takesSnapshots } = this.#options;
    const what = `${file} is damaged at byte ${offset}: ${reason}`;
    // A repair needs a snapshot. If snapshots are off and the group has never had one, it may be unable to take one.
    if (!takesSnapshots && storage.stats().snapshotIndex === 0) {
      logger.error({ group, file }, `${what}; the group takes no snapshots, so replace this node before you stop it`);
      return;
    }
    logger.error({ group, file }, `${what}; keep this node running while it replaces the file, and check the disk`);
    this.#startRepair().catch(this.#report);
  }

  /** Scrubs at once and quickly. Resolves to the number of damaged files, including those that were known before. */
  async scrubNow(onRead: (bytes: number) => void): Promise<number> {
    const { storage } = this.#options;
    // `damagedFiles` falls again with each repair, whereas `damagedFilesFound` is a running total. The growth of that
    // total is what this scrub has found.
    const { damagedFiles: alreadyDamaged, damagedFilesFound: totalBefore } = storage.stats();
    await this.#scrub(URGENT_BYTES_PER_MS, onRead);
    return alreadyDamaged + storage.stats().damagedFilesFound - totalBefore;
  }

  /**
   * Replaces all files by a snapshot of the present state, and keeps the old files under other names. It is called
   * after a rebuild, when the files still hold the diverged state.
   * @throws the reason of `stop`
   */
  replaceAll(): Promise<void> {
    this.#options.storage.condemn();
    return this.#startRepair("the files of the diverged state");
  }

  async scrubSlowly(): Promise<void> {
    if (!this.#stopped.signal.aborted) await this.#scrub(BACKGROUND_BYTES_PER_MS).catch(this.#report);
  }

  #scrub(bytesPerMs: number, onRead?: (bytes: number) => void): Promise<void> {
    const { clock, storage } = this.#options;
    return storage.scrub((bytes) => {
      onRead?.(bytes);
      return clock.sleep(bytes / bytesPerMs, this.#stopped.signal);
    });
  }

  /** Starts a repair, unless one is running. `description` names the files in the log message. */
  #startRepair(description = "the damaged files"): Promise<void> {
    return (this.#repairing ??= this.#repair(description));
  }

  async #repair(description: string): Promise<void> {
    const { clock, group, logger, storage } = this.#options;
    const { signal } = this.#stopped;
    // Yield, so that `#startRepair` sets `#repairing` before this method clears it, even if nothing needs a repair.
    await MICROTASK;

    const isRepaired = (): boolean => storage.stats().damagedFiles === 0;
    let noops = 1;
    for (let timeoutMs = MIN_RETRY_MS; !isRepaired(); timeoutMs = Math.min(2 * timeoutMs, MAX_RETRY_MS)) {
      await this.#takeSnapshot(noops).catch(this.#report);
      noops = Math.min(NOOP_GROWTH * noops, MAX_NOOPS);
      await poll(clock, { intervalMs: POLL_MS, timeoutMs, signal }, isRepaired);
    }

    this.#repairing = undefined;
    logger.warn(
      { group },
      `${description} are replaced, and kept under names that begin with "damaged-" while there is room`,
    );
  }

  /**
   * Logs `noops` entries, and then takes a snapshot. An idle group needs the entries: a new snapshot must have a higher
   * index than the one that it replaces, and the log moves on to a new segment only when it is written to.
   */
  async #takeSnapshot(noops: number): Promise<void> {
    const { clock, logNoop, replica, storage } = this.#options;
    const limits = { intervalMs: POLL_MS, signal: this.#stopped.signal };
    const before = replica.lastApplied;
    Promise.all(Array.from({ length: noops }, logNoop)).catch(this.#report);
    await poll(clock, { ...limits, timeoutMs: MIN_RETRY_MS }, () => replica.lastApplied >= before + noops);

    await replica.snapshot();
    await poll(clock, limits, () => !storage.stats().isSavingSnapshot);
  }
}
