// Reads what is intact of a damaged directory: the newest good snapshot, and the log behind it up to the first bad record. The
// records behind a bad one are left out, because each may depend on the one that is lost.

import { CorruptLogError } from "./errors.js";
import { checksum, FORMAT_VERSION } from "./format.js";
import { decodeBase } from "./records.js";
import { Replay, scanSegment, type ScannedSegment } from "./replay.js";
import type { Found, Survey } from "./survey.js";
import type { StoredState } from "./types.js";

export function salvage({ snapshots, segments }: Survey): StoredState {
  const snapshot = snapshots.findLast(({ content }) => content !== null)?.content ?? null;
  const snapshotIndex = snapshot?.index ?? 0;
  const intact = segments.map(intactPartOf);
  // Damage does no harm in a segment that the snapshot covers.
  const first = intact.findLastIndex((segment) => segment !== null && startOf(segment) <= snapshotIndex);
  const log = new Replay(snapshotIndex);
  unlessCorrupt(() => {
    for (let i = Math.max(first, 0); i < segments.length; i++) {
      const segment = intact[i];
      const isAfterGap = i > first && segments[i]?.number !== (segments[i - 1]?.number ?? 0) + 1;
      if (!segment || isAfterGap) return;
      log.add(segment);
    }
    if (first >= 0) log.finish();
  });
  return { head: log.contents.head, snapshot, rows: log.contents.rows };
}

/** Returns the records before a segment's first bad one, or null if there are none. */
function intactPartOf({ name, number, bytes, content, problem }: Found<ScannedSegment>): ScannedSegment | null {
  if (content !== null) return content;
  // The problem of an intact segment is that the one before it is missing.
  const end = problem instanceof CorruptLogError && problem.file.endsWith(name) ? problem.offset : bytes.length;
  const part = unlessCorrupt(() => scanSegment(name, bytes.subarray(0, end), number, checksum));
  return part?.version === FORMAT_VERSION ? part : null;
}

function startOf({ frames: [base] }: ScannedSegment): number {
  return base === undefined ? Infinity : decodeBase(base.payload).lastIndex;
}

function unlessCorrupt<T>(read: () => T): T | null {
  try {
    return read();
  } catch (error) {
    if (error instanceof CorruptLogError) return null;
    throw error;
  }
}
