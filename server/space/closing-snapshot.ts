// The snapshot that an `openStore` takes when it closes, so that its next start need not replay a long log. A node of a cluster takes
// none, because a follower that lags would then need that snapshot in place of a few entries.

import { ITEM_BYTES, type KVServerStatus } from "../../kvraft/internal.js";
import { Internal, withDeadline, type Clock } from "../../runtime/index.js";
import type { GroupSpace } from "./group-space.js";
import type { SpaceKeeper } from "./keeper.js";

// Estimates of CPU time in nanoseconds. Only their ratios and the order of magnitude matter.
const REPLAY_NS_PER_WRITE = 8000;
const LOAD_NS_PER_KEY = 1000;
const NS_PER_BYTE = 3;
/** A write takes about this much of the log beside its key and value. */
const WRITE_OVERHEAD_BYTES = 16;
/** A replay that is shorter than this is not worth the snapshot's syncs. */
const MIN_REPLAY_NS = 20e6;
/** A store that takes longer than this to load would also take too long to write. */
const MAX_LOAD_NS = 1.5e9;
/** A slow disk can make a snapshot take far longer than the estimate, so it is given up after this. */
const MAX_WAIT_MS = 3000;

type Sizes = Pick<KVServerStatus, "keys" | "bytes" | "historyBytes">;

/** Whether a log takes longer to replay than a snapshot would to load, and that snapshot is quick to write. */
export function isWorthSnapshot(logBytes: number, { keys, bytes, historyBytes }: Sizes): boolean {
  // The log does not know how many writes it has, so they are taken to be as large as the keys are.
  const itemBytes = keys === 0 ? 0 : bytes / keys - ITEM_BYTES;
  const replayNs = (logBytes / (itemBytes + WRITE_OVERHEAD_BYTES)) * REPLAY_NS_PER_WRITE + logBytes * NS_PER_BYTE;
  const loadNs = keys * LOAD_NS_PER_KEY + (bytes + historyBytes) * NS_PER_BYTE;
  return replayNs > Math.max(loadNs, MIN_REPLAY_NS) && loadNs <= MAX_LOAD_NS;
}

/**
 * Replaces the log with a snapshot if that is worth it, and trims the reserve. It waits at most `timeoutMs`. The snapshot is an ordinary
 * one, so a crash at any moment leaves either it or the log. @throws TimeoutError, or what the snapshot throws
 */
export async function compactBeforeClose(keeper: SpaceKeeper, clock: Clock, timeoutMs: number): Promise<void> {
  const [files] = keeper.groups;
  if (files === undefined || keeper.state !== "ok" || timeoutMs <= 0) return;
  const gaveUp = new AbortController();
  const compacted = snapshotIfWorth(files, gaveUp.signal).then(() => keeper.rest());
  const limit = { timeoutMs: Math.min(timeoutMs, MAX_WAIT_MS) };
  await withDeadline(clock, "the snapshot before closing", limit, compacted).finally(() => gaveUp.abort());
}

async function snapshotIfWorth(files: GroupSpace, signal: AbortSignal): Promise<void> {
  const { failure, kv, raft } = files.group;
  if (kv === null || failure !== null || kv.isRestoring || !files.takesSnapshots) return;
  // A state that is still being replayed looks smaller than it is.
  const { appliedIndex, lastIndex } = raft.status();
  if (appliedIndex < lastIndex || !isWorthSnapshot(raft.stateSize(), kv.status())) return;
  kv[Internal.hurrySnapshots]();
  await files.compactEarly(signal);
}
