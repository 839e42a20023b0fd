// Gives back the space of deleted data. A log triggers a snapshot only by growing, which it may never do after a large
// delete.
//
// So a group also takes a snapshot once its files have been several times larger than its state and history for a few
// seconds. That writes at most a third of what it frees, and cannot repeat by itself. The reserve of preallocated disk
// space then shrinks with the files (keeper.ts).
//
// For example, the files take 100 MB, and deletes leave 20 MB of state and history. The files are over four times as
// large, so 5 s later a snapshot writes about 20 MB and frees 80 MB. With 30 MB left, the files would stay.

import { ignoreExpected, poll, type Clock } from "../../runtime/index.js";
import type { Group } from "../group/group.js";
import { stateBytesOf, type GroupSpace } from "./group-space.js";

export const SHRINK_CHECK_MS = 1000;
/** The files are oversized if they are this many times larger than a new snapshot would be. */
const OVERSIZE_FACTOR = 4;
/** Less than this is not worth a write to the disk. */
export const MIN_FREED_BYTES = 4 << 20;
/** The files must stay oversized for this long, because a store that was emptied is often filled again at once. */
const SETTLE_MS = 5000;
const NOOP_WAIT = { intervalMs: 10, timeoutMs: 1000 };

/** The snapshot and the log of a group. */
type Files = Pick<GroupSpace, "fileBytes" | "compactEarly"> & Partial<Pick<GroupSpace, "replay">>;

/** Returns the size of a group's state and history. It is 0 for a custom state machine, whose size is unknown. */
export function liveBytesOf(group: Group): number {
  return stateBytesOf(group) + (group.kv?.status().historyBytes ?? 0);
}

/** Keeps the files of one key/value group in proportion to its state. */
export class Shrinker {
  readonly #group: Group;
  readonly #files: Files;
  readonly #clock: Clock;
  /** Set while the files are oversized: when they are due, and where the log ended when that began. */
  #oversized: { dueAtMs: number; waitMs: number; readonly lastIndex: number } | undefined;
  /** By how much the last snapshot exceeded `liveBytesOf`, which omits, for example, the results that sessions hold. */
  #uncountedBytes = 0;

  /** Without `files`, the group keeps its snapshot and log in memory. */
  constructor(group: Group, files: Files | undefined, clock: Clock) {
    this.#group = group;
    this.#clock = clock;
    this.#files = files ?? {
      get fileBytes() {
        return group.snapshotBytes + group.raft.stateSize();
      },
      compactEarly: () => group.snapshot(),
    };
  }

  /** Call it periodically. @throws the signal's reason, or what the snapshot throws */
  async check(signal: AbortSignal): Promise<void> {
    if (!this.isOversized()) {
      this.#oversized = undefined;
      return;
    }
    const { appliedIndex, lastIndex } = this.#group.raft.status();
    const nowMs = this.#clock.now();
    const oversized = (this.#oversized ??= { dueAtMs: nowMs + SETTLE_MS, waitMs: SETTLE_MS, lastIndex });
    // A state looks small until its log has been applied, which after a restart needs a leader.
    if (nowMs < oversized.dueAtMs || appliedIndex < Math.min(oversized.lastIndex, lastIndex)) return;
    if (this.#files.replay?.keepsLog) return;
    // Attempts that do not help back off exponentially.
    oversized.waitMs *= 2;
    oversized.dueAtMs = nowMs + oversized.waitMs;
    await this.shrink(signal);
    if (!this.isOversized()) this.#oversized = undefined;
  }

  /** Whether a snapshot would free most of the files. A state looks too small until its log has been applied. */
  isOversized(): boolean {
    const { failure, service, snapshotBytes } = this.#group;
    if (failure !== null || service.isRestoring) return false;
    const { fileBytes } = this.#files;
    this.#uncountedBytes = Math.min(this.#uncountedBytes, snapshotBytes);
    const nextBytes = liveBytesOf(this.#group) + this.#uncountedBytes;
    return fileBytes >= Math.max(OVERSIZE_FACTOR * nextBytes, nextBytes + MIN_FREED_BYTES);
  }

  /** Takes the snapshot now. @throws like `check` */
  async shrink(signal: AbortSignal): Promise<void> {
    const group = this.#group;
    const { integrity, raft, service } = group;
    const { lastIncludedIndex } = raft.status();
    const liveBytes = liveBytesOf(group);
    const hasAdvanced = (): boolean => service.lastApplied > lastIncludedIndex;
    // A new snapshot needs a higher index than the last one, so log a no-op if nothing was applied since. That happens
    // if the files became oversized only because the history was released.
    if (!hasAdvanced()) {
      // The call may hang without a leader, so only its effect is awaited, unless it fails unexpectedly.
      const advanced = poll(this.#clock, { ...NOOP_WAIT, signal }, hasAdvanced);
      await Promise.race([
        advanced,
        integrity
          .logNoop()
          .catch(ignoreExpected)
          .then(() => advanced),
      ]);
    }
    await this.#files.compactEarly(signal);
    if (raft.status().lastIncludedIndex === lastIncludedIndex) return;
    this.#uncountedBytes = Math.max(0, group.snapshotBytes - Math.max(liveBytes, liveBytesOf(group)));
  }
}
