// Reads what is intact of a damaged directory: the newest good snapshot, and the log after it up to the first bad
// record. Later records are left out, because each may depend on the lost one. Damage does no harm if the snapshot
// covers it. So the log is cut into runs of good records, and the replay begins with the last run that continues the
// snapshot.
//
// For example, the snapshot reaches index 100, and the records of entries 50 and 150 are bad. The runs are 1 to 49, 51
// to 149, and 151 onward. The result is the snapshot and entries 101 to 149.

import { CorruptLogError } from "../errors.js";
import { ALIGNMENT, checksum, decodeFrame, decodeHeader, FORMAT_VERSION, HEADER_BYTES } from "../format.js";
import { decodeBase, decodeRecord, encodeBase } from "../log/records.js";
import { Replay, type ScannedSegment } from "../log/replay.js";
import type { Found, Survey } from "./survey.js";
import type { StoredState } from "../types.js";

/** Good records without a gap, in the form of a segment. */
type Run = ScannedSegment;

type Frames = ScannedSegment["frames"];

export function salvage({ snapshots, segments }: Survey): StoredState {
  const snapshot = snapshots.findLast(({ content }) => content !== null)?.content ?? null;
  const snapshotIndex = snapshot?.index ?? 0;
  const runs = segments.flatMap((segment) => unlessCorrupt(() => runsOf(segment)) ?? []);
  const first = runs.findLast((run) => startOf(run) <= snapshotIndex);
  if (first === undefined) return { hardState: null, snapshot, entries: [] };
  const log = new Replay(snapshotIndex);
  unlessCorrupt(() => {
    for (const [i, run] of runs.slice(runs.indexOf(first)).entries()) {
      if (run.sequence !== first.sequence + i) return;
      log.add(run);
    }
    log.finish();
  });
  return { hardState: log.contents.hardState, snapshot, entries: log.contents.entries };
}

/** @throws CorruptLogError if the header is damaged. No record can be checked without its salt. */
function runsOf({ name: file, number: sequence, bytes }: Found<ScannedSegment>): Run[] {
  const { version, salt } = decodeHeader("segment", file, bytes, sequence);
  if (version !== FORMAT_VERSION) return [];
  const runs: { frames: Frames[number][]; end: number }[] = [];
  for (let offset = HEADER_BYTES; offset < bytes.length;) {
    const frame = decodeFrame(bytes, offset, salt, checksum);
    if (typeof frame === "string") {
      offset += ALIGNMENT;
      continue;
    }
    let run = runs.at(-1);
    if (run?.end !== offset) {
      run = { frames: [], end: offset };
      runs.push(run);
    }
    run.frames.push({ offset, payload: frame.payload });
    run.end = offset = frame.end;
  }
  const common = { file, sequence, version, salt, syncedEnd: 0, tail: null };
  return runs.map(({ frames, end }) => ({ ...common, frames: withBase(frames), end }));
}

/**
 * Adds the base record that `Replay` needs to a run that follows a bad record. It says where the run's entries begin.
 * Its `previousEnd` is 0, so the run never passes for the continuation of an earlier one.
 */
function withBase(frames: Frames): Frames {
  if (frames[0]?.offset === HEADER_BYTES) return frames;
  const changes = frames.flatMap(({ payload }) => decodeRecord(payload)?.changes ?? []);
  const { firstIndex = Number.MAX_SAFE_INTEGER } = changes.find(({ entries: rows }) => rows.length > 0) ?? {};
  return [
    { offset: 0, payload: encodeBase({ hardState: null, lastIndex: firstIndex - 1, previousEnd: 0 }) },
    ...frames,
  ];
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
