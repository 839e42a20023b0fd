// The snapshot that an `openStore` takes when it closes, so that its next start need not replay a long log, and deleted
// data leaves the disk. A node of a cluster takes none, because a follower that lags would then need that snapshot in
// place of a few entries.

import { ITEM_BYTES, type KVServerStatus } from "../../kvraft/internal.js";
import { Internal, poll, withDeadline, type CallOptions, type Clock } from "../../runtime/index.js";
import type { GroupSpace } from "./group-space.js";
import type { SpaceKeeper } from "./keeper.js";
import type { Shrinker } from "./shrinker.js";

// Estimates of CPU time in nanoseconds. Only their ratios and the order of magnitude matter.
const REPLAY_NS_PER_WRITE = 8000;
const LOAD_NS_PER_KEY = 1000;
const NS_PER_BYTE = 3;
/** A write takes about this much of the log beside its key and value. */
const WRITE_OVERHEAD_BYTES = 16;
/** A replay that is shorter than this is not worth the snapshot's syncs. */
const MIN_REPLAY_NS = 20e6;
/** A slow disk can make a snapshot take far longer than the estimate, so it is given up after this. */
const MAX_WAIT_MS = 3000;
/** A snapshot takes about this many times as long to write as to load. */
const WRITE_FACTOR = 2;

type Sizes = Pick<KVServerStatus, "keys" | "bytes" | "historyBytes">;

/** The log since the last snapshot. */
interface LogSize {
  readonly bytes: number;
  readonly commands: number;
}

/** Whether a log takes longer to replay than a snapshot would to load, and that snapshot can be written in time. */
export function isWorthSnapshot(log: LogSize, sizes: Sizes, timeoutMs = MAX_WAIT_MS): boolean {
  const { keys, bytes } = sizes;
  // A command may be a transaction of many writes, so the log is also divided by the mean size of a key.
  const itemBytes = keys === 0 ? 0 : bytes / keys - ITEM_BYTES;
  const writes = Math.max(log.commands, log.bytes / (itemBytes + WRITE_OVERHEAD_BYTES));
  const replayNs = writes * REPLAY_NS_PER_WRITE + log.bytes * NS_PER_BYTE;
  return replayNs > Math.max(loadNsOf(sizes), MIN_REPLAY_NS) && canWriteWithin(timeoutMs, sizes);
}

function loadNsOf({ keys, bytes, historyBytes }: Sizes): number {
  return keys * LOAD_NS_PER_KEY + (bytes + historyBytes) * NS_PER_BYTE;
}

const canWriteWithin = (timeoutMs: number, sizes: Sizes): boolean => WRITE_FACTOR * loadNsOf(sizes) <= timeoutMs * 1e6;

/**
 * Replaces the log with a snapshot if that is worth it, and trims the reserve. The snapshot is an ordinary one, so a crash at any moment
 * leaves either it or the log. @throws TimeoutError, AbortError, or what the snapshot throws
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
  // A state that is still being replayed looks smaller than it is.
  const { appliedIndex, lastIndex } = raft.status();
  if (appliedIndex < lastIndex) return;
  // The keys of a large delete count until they have been collected, one slice at a time.
  const isCollected = (): boolean => kv.isReadable && !kv.store.work();
  if (!isCollected()) await poll(clock, { intervalMs: 1, timeoutMs: timeoutMs / 2, signal }, isCollected);
  const sizes = kv.status();
  const log = { bytes: raft.stateSize(), commands: kv[Internal.newCommands] };
  const freesSpace = shrinker?.isOversized() === true && canWriteWithin(timeoutMs, sizes);
  if (!freesSpace && !isWorthSnapshot(log, sizes, timeoutMs)) return;
  // This snapshot is optional, so it must not cost the history, which the present files hold.
  if (!keeper.fitsHistory(sizes.historyBytes)) return;
  kv[Internal.hurrySnapshots]();
  await (freesSpace ? shrinker.shrink(signal) : files.compactEarly(signal));
}
