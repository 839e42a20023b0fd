// Keeps a small store small and quick to start. `maxRaftState` alone would let a million small writes pile up in its
// log. So a key/value group also takes a snapshot once its log costs clearly more than its state and history, in memory
// or in time to replay. The log must be larger than the snapshot, so this at most doubles the bytes written.
//
// For example, a snapshot would load in 50 ms, by the estimates of snapshot-costs.ts. A lone node takes one when its
// log would need over 600 ms to replay, and a node of a cluster at over 1.2 s. Either takes it sooner if the log's
// entries use more memory than the state and history, and more than 8 MiB, which is about 44,000 entries.
//
// There is no early snapshot with less than about 256 MiB of free disk space.

import { ignoreExpected, Internal, type Clock } from "../../runtime/index.js";
import type { Group } from "../group/group.js";
import { stateBytesOf, type GroupSpace } from "./group-space.js";
import type { SpaceKeeper } from "./keeper.js";
import { loadNsOf, replayNsOf, snapshotBytesOf, type LogSize, type Sizes } from "./snapshot-costs.js";

/** The heap that an entry takes beside its data. */
const ENTRY_BYTES = 190;
const MIN_MEMORY_BYTES = 8 << 20;
/**
 * A snapshot is due once replaying the log would take this many times as long as loading the snapshot. The factor is
 * high, so that snapshots take only a small part of a busy node's time.
 */
const REPLAY_FACTOR = 12;
/**
 * The factor is higher in a cluster, which keeps serving while a node restarts, and pays for snapshots on every node.
 */
const CLUSTER_REPLAY_FACTOR = 24;
const MIN_REPLAY_NS = 400e6;
/** The minimum time between two snapshots on disk, because each takes several syncs, however small it is. */
const MIN_INTERVAL_MS = 200;
const CHECK_AFTER_BYTES = 32 << 10;
/** No snapshot is due while this fraction of the log is unapplied, because the state's size is not yet known. */
const MAX_UNAPPLIED = 1 / 4;

export interface EarlySnapshotOptions {
  readonly group: Group;
  /** Without `files`, the group keeps its snapshot and log in memory. */
  readonly files: GroupSpace | undefined;
  readonly keeper: SpaceKeeper;
  readonly clock: Clock;
  readonly signal: AbortSignal;
  readonly report: (error: unknown) => void;
}

export class EarlySnapshots {
  readonly #options: EarlySnapshotOptions;
  #checkedBytes = 0;
  #isTaking = false;
  #notBeforeMs = -Infinity;

  constructor(options: EarlySnapshotOptions) {
    this.#options = options;
  }

  /** Call it after each write to the log. A timer would miss a burst, and never fire under a test's fake timers. */
  readonly onWrite = (): void => {
    const bytes = this.#options.group.raft.stateSize();
    if (Math.abs(bytes - this.#checkedBytes) < CHECK_AFTER_BYTES) return;
    this.#checkedBytes = bytes;
    // Check in a microtask, because the engine is in the middle of a step.
    void Promise.resolve().then(() => this.check());
  };

  /**
   * Begins a snapshot if one is due. Also call it periodically, for a log that is applied long after it was written.
   */
  check(): void {
    const { clock, report, signal } = this.#options;
    if (this.#isTaking || signal.aborted || clock.now() < this.#notBeforeMs || !this.#isDue()) return;
    this.#take()
      .catch(ignoreExpected)
      .catch((error: unknown) => {
        if (!signal.aborted) report(error);
      });
  }

  get #isAlone(): boolean {
    return this.#options.group.raft.members().latest.members.length === 1;
  }

  async #take(): Promise<void> {
    const { clock, files, group, signal } = this.#options;
    this.#isTaking = true;
    if (files !== undefined) this.#notBeforeMs = clock.now() + MIN_INTERVAL_MS;
    // A lone node drops the throttle: it writes so fast that its log could double during a throttled snapshot.
    group.kv?.[Internal.hurrySnapshots](this.#isAlone);
    try {
      await (files?.compactEarly(signal) ?? group.snapshot());
    } finally {
      group.kv?.[Internal.hurrySnapshots](false);
      this.#isTaking = false;
    }
  }

  #isDue(): boolean {
    const { files, group, keeper } = this.#options;
    const { failure, kv, raft, suspension } = group;
    if (kv === null || failure !== null || suspension.cause !== null || kv.isRestoring) return false;
    if (kv[Internal.isTakingSnapshot] || files?.replay.keepsLog) return false;
    const { lastIncludedIndex, lastIndex } = raft.status();
    const entries = lastIndex - lastIncludedIndex;
    if (lastIndex - kv.lastApplied >= MAX_UNAPPLIED * entries) return false;
    const log: LogSize = { bytes: raft.stateSize(), commands: kv[Internal.newCommands] };
    const sizes: Sizes = { ...kv.status(), bytes: stateBytesOf(group) };
    const snapshotBytes = Math.max(group.snapshotBytes, snapshotBytesOf(log, sizes));
    if (log.bytes < snapshotBytes) return false;
    // The log's data is in memory only up to a limit if it has a disk, so its entries are what grows.
    const memoryBytes = entries * ENTRY_BYTES + (files === undefined ? log.bytes : 0);
    const isLarge = memoryBytes > Math.max(MIN_MEMORY_BYTES, sizes.bytes + sizes.historyBytes);
    if (files === undefined) return isLarge;
    if (files.isSaving || keeper.isTight || !keeper.fitsHistory(sizes.historyBytes)) return false;
    // Take no early snapshot of a large state. It would remove the entries that the files keep for lagging followers.
    if (snapshotBytes > files.maxResidentBytes) return false;
    const factor = this.#isAlone ? REPLAY_FACTOR : CLUSTER_REPLAY_FACTOR;
    return isLarge || replayNsOf(log, sizes) > Math.max(MIN_REPLAY_NS, factor * loadNsOf(sizes));
  }
}
