// The snapshot that an `openStore` takes when it closes, so that its next start need not replay a long log, and deleted
// data leaves the disk. A node of a cluster takes none, because a follower that lags would then need that snapshot in
// place of a few entries.
//
// For example, a log would take 400 ms to replay, by the estimates of snapshot-costs.ts. If a snapshot would load in
// 50 ms, the store takes one. If it would load in 2 s, the store takes none however long the log is, because writing it
// would take 4 s, and a close waits for at most 3 s.
//
// `close()` skips or abandons a snapshot that would outlast three seconds (about 800,000 small keys or 500 MB), its
// `timeoutMs` or its `signal`. It takes no snapshot with `maxRaftState: -1`, or if the disk has no room for the
// history. Before all that, it waits for the snapshot of replay-snapshot.ts, which only `timeoutMs` and `signal` limit.

import { remainingOf } from "../../kvraft/internal.js";
import { Internal, poll, TimeoutError, withDeadline } from "../../runtime/index.js";
import type { CallOptions, Clock, Runtime } from "../../runtime/index.js";
import type { GroupSpace } from "./group-space.js";
import type { SpaceKeeper } from "./keeper.js";
import type { ReplaySnapshot } from "./replay-snapshot.js";
import type { Shrinker } from "./shrinker.js";
import { loadNsOf, replayNsOf, type LogSize, type Sizes } from "./snapshot-costs.js";

/** A replay that is shorter than this is not worth the snapshot's syncs. */
const MIN_REPLAY_NS = 20e6;
/** A slow disk can make a snapshot take far longer than the estimate, so it is given up after this. */
const MAX_WAIT_MS = 3000;
/** A snapshot takes about this many times as long to write as to load. */
const WRITE_FACTOR = 2;
const CLOSED_TOO_EARLY =
  "close() has timed out before the store had loaded its data and written a snapshot, so the next start is as slow " +
  "as this one. To wait for the snapshot, call close({ timeoutMs: Infinity })";

/** Whether a log takes longer to replay than a snapshot would to load, and that snapshot can be written in time. */
export function isWorthSnapshot(log: LogSize, sizes: Sizes, timeoutMs = MAX_WAIT_MS): boolean {
  return replayNsOf(log, sizes) > Math.max(loadNsOf(sizes), MIN_REPLAY_NS) && canWriteWithin(timeoutMs, sizes);
}

const canWriteWithin = (timeoutMs: number, sizes: Sizes): boolean => WRITE_FACTOR * loadNsOf(sizes) <= timeoutMs * 1e6;

/**
 * Waits for the snapshot that follows a long replay, and returns the limits that remain. @throws TimeoutError,
 * AbortError
 */
export async function awaitReplaySnapshot(
  snapshot: ReplaySnapshot | undefined,
  { clock, warn }: Runtime,
  limits: CallOptions,
): Promise<CallOptions> {
  if (snapshot?.isPending !== true || limits.timeoutMs === 0) return limits;
  const beganAt = clock.now();
  const gaveUp = new AbortController();
  const waiting = withDeadline(clock, "the snapshot after the replay", limits, snapshot.untilWritten(gaveUp.signal));
  try {
    await waiting;
  } catch (error) {
    // The limit may be the store's default timeout, which the program never meant for this wait.
    if (error instanceof TimeoutError) warn?.(CLOSED_TOO_EARLY);
    throw error;
  } finally {
    gaveUp.abort();
  }
  return remainingOf(clock, beganAt, limits);
}

/**
 * Replaces the log with a snapshot if that is worth it, and trims the reserve of preallocated disk space. The snapshot
 * is an ordinary one, so a crash at any moment leaves either it or the log. @throws TimeoutError, AbortError, or what
 * the snapshot throws
 */
export async function compactBeforeClose(
  keeper: SpaceKeeper,
  shrinker: Shrinker | undefined,
  clock: Clock,
  limits: CallOptions,
): Promise<void> {
  const [files] = keeper.groups;
  const timeoutMs = Math.min(limits.timeoutMs ?? Infinity, MAX_WAIT_MS);
  if (files === undefined || keeper.state !== "ok" || timeoutMs <= 0) return;
  const gaveUp = new AbortController();
  const compacted = snapshotIfWorth({ files, keeper, shrinker, clock }, timeoutMs, gaveUp.signal).then(() =>
    keeper.rest(),
  );
  const waiting = withDeadline(clock, "the snapshot before closing", { ...limits, timeoutMs }, compacted);
  await waiting.finally(() => gaveUp.abort());
}

interface ClosingStore {
  readonly files: GroupSpace;
  readonly keeper: SpaceKeeper;
  readonly shrinker: Shrinker | undefined;
  readonly clock: Clock;
}

async function snapshotIfWorth(store: ClosingStore, timeoutMs: number, signal: AbortSignal): Promise<void> {
  const { files, keeper, shrinker, clock } = store;
  const { failure, kv, raft } = files.group;
  if (kv === null || failure !== null || kv.isRestoring || !files.takesSnapshots) return;
  // Wait for an early snapshot in progress, and then decide again, because it lacks the latest writes and deletes.
  if (files.isCompacting) await files.compactEarly(signal);
  // A state that is still being replayed looks smaller than it is.
  const { appliedIndex, lastIndex } = raft.status();
  if (appliedIndex < lastIndex || files.replay.keepsLog) return;
  // The keys of a large delete count until they have been collected, one slice at a time.
  const isCollected = (): boolean => kv.isReadable && !kv.store.work();
  if (!isCollected()) await poll(clock, { intervalMs: 1, timeoutMs: timeoutMs / 2, signal }, isCollected);
  const sizes = kv.status();
  const log = { bytes: raft.stateSize(), commands: kv[Internal.newCommands] };
  const freesSpace = shrinker?.isOversized() === true && canWriteWithin(timeoutMs, sizes);
  if (!freesSpace && !isWorthSnapshot(log, sizes, timeoutMs)) return;
  // Skip the snapshot if the disk has no room for the history in it. The present files still hold that history.
  if (!keeper.fitsHistory(sizes.historyBytes)) return;
  kv[Internal.hurrySnapshots]();
  await (freesSpace ? shrinker.shrink(signal) : files.compactEarly(signal));
}
