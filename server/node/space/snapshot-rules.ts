// The rules for the optional snapshots of a key/value group, which are those that `maxRaftState` does not ask for. Each
// rule is a pure function of the same facts, and returns a plan or null. snapshot-planner.ts applies them.

import { loadNsOf, replayNsOf, snapshotBytesOf, type LogSize, type Sizes } from "./snapshot-costs.js";

export interface Facts {
  /** Whether the node is the group's only member. */
  readonly isAlone: boolean;
  readonly isSuspended: boolean;
  readonly isTakingSnapshot: boolean;
  /** Whether the log must stay, because its replay is not over, or may have lost writes (replay-check.ts). */
  readonly keepsLog: boolean;
  /** Whether the log that the node started with was long enough to need a snapshot, whatever the estimates say. */
  readonly hadLongLog: boolean;
  readonly log: LogSize;
  /** The entries since the last snapshot, and how many of them are not applied. */
  readonly entries: number;
  readonly unapplied: number;
  readonly sizes: Sizes;
  /** The size of the state. Unlike `sizes.bytes`, it includes the shard map and the parts of arriving shards. */
  readonly stateBytes: number;
  /**
   * The number of keys that the loaded snapshot holds as single rows, as after a restore, and that a new snapshot would
   * hold as whole pages of the store's B+tree. Pages load about four times as fast.
   */
  readonly keysToPage: number;
  /** The size of the last snapshot. */
  readonly snapshotBytes: number;
  /** The size of a new snapshot, estimated from the present state and its history (the past revisions of keys). */
  readonly nextBytes: number;
  /** The size of the last snapshot and the log together. */
  readonly fileBytes: number;
  /** Null if the group keeps its snapshot and log in memory. */
  readonly disk: {
    /** Whether the node is not short of disk space. */
    readonly isOk: boolean;
    /** Whether the disk is saving a snapshot, or is nearly full: it has less than about 256 MiB free (keeper.ts). */
    readonly isBusy: boolean;
    /** Whether the disk has room for a snapshot that includes the history. */
    readonly fitsHistory: boolean;
    /** At most this much of the log's data is in memory. */
    readonly maxResidentBytes: number;
  } | null;
}

export interface Plan {
  /** Whether the snapshot runs without its throttle. */
  readonly hurry: boolean;
  /**
   * "compact" begins a new segment first, so that the old ones can be deleted. A "plain" snapshot leaves the newest
   * entries in the files, for followers that lag. "join" only waits for the snapshot in progress.
   */
  readonly method: "compact" | "plain" | "join";
  /** Whether the snapshot must also cover entries that the service never sees, such as the no-op of a new term. */
  readonly coversLog?: boolean;
}

/** The heap that an entry takes beside its data. */
const ENTRY_BYTES = 190;
const MIN_MEMORY_BYTES = 8 << 20;
/**
 * A log is slow if its replay would take this many times as long as loading a snapshot. That is high, so that early
 * snapshots take only a small part of a busy node's time.
 */
const REPLAY_FACTOR = 12;
/** A cluster keeps serving while a node restarts, and pays for snapshots on every node. */
const CLUSTER_REPLAY_FACTOR = 24;
const MIN_EARLY_REPLAY_NS = 400e6;
/** While this fraction of the log is unapplied, the state's size is not yet known. */
const MAX_UNAPPLIED = 1 / 4;

/**
 * Keeps a small store small and quick to start, where `maxRaftState` alone would let a million small writes pile up.
 * The log must be larger than the snapshot, so this at most doubles the bytes written.
 *
 * For example, a snapshot would load in 50 ms. A lone node takes one when its log would need over 600 ms to replay, and
 * a node of a cluster at over 1.2 s. Either takes it sooner if the log's entries use more memory than the state and
 * history, and more than 8 MiB, which is about 44,000 entries.
 */
function early(facts: Facts): Plan | null {
  const { disk, entries, isAlone, log } = facts;
  if (facts.isSuspended || facts.isTakingSnapshot || facts.keepsLog) return null;
  if (facts.unapplied >= MAX_UNAPPLIED * entries) return null;

  const sizes = { ...facts.sizes, bytes: facts.stateBytes };
  // Unlike `nextBytes`, this estimate never falls below the last snapshot's size.
  const expectedBytes = Math.max(facts.snapshotBytes, snapshotBytesOf(log, sizes));
  if (log.bytes < expectedBytes) return null;

  if (disk !== null) {
    if (disk.isBusy || !disk.fitsHistory) return null;
    // The log is larger than this snapshot, and so too large for memory. A compaction would delete its older entries
    // from the files, and lagging followers would need a large snapshot instead.
    if (expectedBytes > disk.maxResidentBytes) return null;
  }

  // With a disk, only a bounded part of the log's data stays in memory, so only the overhead per entry counts.
  const memoryBytes = entries * ENTRY_BYTES + (disk === null ? log.bytes : 0);
  const isLarge = memoryBytes > Math.max(MIN_MEMORY_BYTES, sizes.bytes + sizes.historyBytes);
  const factor = isAlone ? REPLAY_FACTOR : CLUSTER_REPLAY_FACTOR;
  const isSlow = disk !== null && replayNsOf(log, sizes) > Math.max(MIN_EARLY_REPLAY_NS, factor * loadNsOf(sizes));
  // A lone node writes so fast that its log could double during a throttled snapshot.
  return isLarge || isSlow ? { hurry: isAlone, method: "compact" } : null;
}

/** A smaller log is replayed quickly, or is left to the other rules. */
export const LONG_LOG_BYTES: number = 4 << 20;
/** A log below `LONG_LOG_BYTES` is long too if it has this many commands, such as increments of a few bytes each. */
const MANY_COMMANDS = 100_000;
/** A snapshot with this many keys in rows takes about half a second longer to load than one with pages. */
const MANY_UNPAGED_KEYS = 100_000;

/**
 * Spares the next start a long replay, or the slow load of a restored snapshot. It hurries, because the process may be
 * short-lived. For example, a store starts with a snapshot of 60 MB and a log of 90 MB. The log is over half as large
 * as the snapshot, so a new snapshot is certain. With a log of 10 MB, the estimates decide.
 */
function replay(facts: Facts): Plan | null {
  const { disk, isAlone, log, sizes } = facts;
  if (facts.isSuspended || facts.keepsLog) return null;
  if (facts.isTakingSnapshot) return { hurry: true, method: "join" };
  if (disk?.isOk !== true || !disk.fitsHistory) return null;

  // `hadLongLog` describes the log at the start. Check that it is still long, because a snapshot, such as one from the
  // leader, may have replaced it since.
  const isStillLong = log.bytes >= LONG_LOG_BYTES || log.commands >= MANY_COMMANDS;
  const isWorthIt = isStillLong && (facts.hadLongLog || replayNsOf(log, sizes) > loadNsOf(sizes));
  if (!isWorthIt && facts.keysToPage < MANY_UNPAGED_KEYS) return null;
  return { hurry: true, method: isAlone ? "compact" : "plain", coversLog: isAlone };
}

/** The files are oversized if they are this many times larger than a new snapshot would be. */
const OVERSIZE_FACTOR = 4;
/** Less than this is not worth a write to the disk. */
export const MIN_FREED_BYTES: number = 4 << 20;

/**
 * Gives back the space of deleted data, because a log may never grow again after a large delete. That writes at most a
 * third of what it frees. For example, the files take 100 MB, and deletes leave 20 MB of state and history. A snapshot
 * writes about 20 MB and frees 80 MB. With 30 MB left, the files would stay.
 */
function oversized({ fileBytes, nextBytes }: Facts): Plan | null {
  const isOversized = fileBytes >= Math.max(OVERSIZE_FACTOR * nextBytes, nextBytes + MIN_FREED_BYTES);
  return isOversized ? { hurry: false, method: "compact" } : null;
}

/** A replay that is shorter than this is not worth the snapshot's syncs. */
const MIN_CLOSING_REPLAY_NS = 20e6;
/** A snapshot takes about this many times as long to write as to load. */
const WRITE_FACTOR = 2;

/**
 * Lets a closing `openStore` leave files that are small and quick to load. A node of a cluster never asks this rule,
 * because a follower that lags would then need it in place of a few entries.
 *
 * For example, a log would take 400 ms to replay. If a snapshot would load in 50 ms, the store takes one. If it would
 * load in 2 s, the store takes none however long the log is, because writing it would take 4 s, and a close waits for
 * at most 3 s (about 800,000 small keys or 500 MB).
 */
function closing(facts: Facts, timeoutMs: number): Plan | null {
  const { disk, log, sizes } = facts;
  // Without room for the history in a snapshot, only the present files still hold that history.
  if (disk?.fitsHistory !== true) return null;
  const writeNs = WRITE_FACTOR * loadNsOf(sizes);
  if (writeNs > timeoutMs * 1e6) return null;

  const isSlow = replayNsOf(log, sizes) > Math.max(loadNsOf(sizes), MIN_CLOSING_REPLAY_NS);
  return isSlow || oversized(facts) !== null ? { hurry: true, method: "compact" } : null;
}

export const RULES: {
  readonly early: typeof early;
  readonly replay: typeof replay;
  readonly oversized: typeof oversized;
  readonly closing: typeof closing;
} = { early, replay, oversized, closing };
