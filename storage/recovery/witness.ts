// Checks a log against its witness, which is what a node records about the log in another file (node.json). A log that
// has lost its newest segment, or the end of that segment, looks whole by itself. Every reader of a directory makes
// these checks: a start, an inspection and a backup.
//
// For example, the directory has segments 4 and 5. If the witness says 6, acknowledged writes may be gone. If it says
// 4, a crash came before it was updated, which is harmless. If it says that segment 5 had 9,000 bytes at the last clean
// stop, a longer segment is intact, and a shorter one was cut.

import { Internal, type KvraftError } from "../../runtime/index.js";
import type { LogWitness, Witnessed } from "../durable-storage.js";
import { CorruptLogError, MissingLogError } from "../errors.js";
import type { Directory } from "../files.js";
import { segmentName } from "../file-names.js";
import { termIn } from "../types.js";
import type { Survey } from "./survey.js";

export const NO_WITNESS: LogWitness = { newest: 0, note: () => Promise.resolve() };

/** Returns the first reason why a surveyed directory cannot be used, or null if there is none. */
export function problemOf(directory: Directory, found: Survey, witness: Witnessed): KvraftError | null {
  // Report missing segments first, because they may be the cause of any other inconsistency.
  return (
    missingSegmentIn(directory, found, witness) ??
    found.problem ??
    foreignSegmentIn(found, witness) ??
    foreignLogIn(directory, found, witness) ??
    cutSegmentIn(found, witness)
  );
}

function missingSegmentIn(directory: Directory, { names }: Survey, witness: Witnessed): MissingLogError | null {
  const isMissing = (names.segments.at(-1) ?? 0) < witness.newest;
  if (!isMissing) return null;
  const isAll = names.segments.length === 0 && names.snapshots.length === 0;
  return new MissingLogError(directory.pathOf(segmentName(witness.newest)), isAll);
}

/**
 * Reports a newest segment whose first disk block belongs to another log, after a stale read or a misdirected write.
 * All its checksums are right, and the segment's own records after it would pass for a torn tail.
 */
function foreignSegmentIn({ segments }: Survey, witness: Witnessed): CorruptLogError | null {
  const segment = segments.find(({ number }) => number === witness.newest)?.content;
  if (!segment || segment.salt === (witness.salt ?? segment.salt)) return null;
  // A segment with only its first record is exempt. A rotation that is repeated on a full disk creates its segment
  // again, and may be interrupted before the witness has the new salt.
  if (segment.frames.length === 1 && segment.tail === null) return null;
  return new CorruptLogError(segment.file, 0, "its header is that of another log");
}

/**
 * Reports a directory that mixes two logs: the witness's newest segment is followed by some that do not continue it.
 */
function foreignLogIn(directory: Directory, { leftovers }: Survey, { newest }: Witnessed): CorruptLogError | null {
  if (!leftovers.includes(newest)) return null;
  const reason = "it is recorded as the newest segment, but there are later ones that do not continue it";
  return new CorruptLogError(directory.pathOf(segmentName(newest)), 0, reason);
}

/** Reports a newest segment that is shorter than at the last clean stop. The replay checks the earlier segments. */
function cutSegmentIn({ log, segments }: Survey, witness: Witnessed): CorruptLogError | null {
  const closed = witness[Internal.closedEnd];
  const segment = segments.at(-1)?.content;
  if (closed === undefined || log === null || segment?.sequence !== closed.segment) return null;
  if (segment.end >= closed.bytes) return null;

  // Releases before 0.12.0 do not make this check. A later term shows that one of them has continued the cut log, and
  // what it has stored must open.
  const isContinued = (termIn(log.hardState ?? []) ?? 0) > closed.term;
  if (isContinued) return null;

  const reason =
    `${segment.tail ?? "the log ends here"}, but it had ${closed.bytes} bytes at the last clean stop. ` +
    "Either the file has lost its end, as in an interrupted copy, or it was copied before that stop";
  return new CorruptLogError(segment.file, segment.end, reason);
}
