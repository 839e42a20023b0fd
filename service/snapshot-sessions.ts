import { decode, encode, Internal } from "../runtime/index.js";
import { clusterTag, splitClusterTag } from "./entries.js";
import type { SessionRow } from "./server/sessions.js";
import { limitsIn, writtenLimits, type WrittenLimits } from "./state-machine.js";

/** The fields of a snapshot's header that follow the cluster version. `rules` is the state machine version. */
type HeaderFields = readonly [rules: number, sessionChunkCount: number, timeMs: number, ...limits: WrittenLimits];

const NO_SESSION_CHUNKS = 0;

/**
 * Separates the client sessions from a service's snapshot, whose layout snapshot-header.ts describes. A cluster that is
 * restored from a backup must not inherit the old sessions, and gets rid of them in one of two ways:
 *
 * - It ends each of them with a log entry. `ids` holds their ids.
 * - It starts from a new snapshot. `header` is the first chunk for that snapshot. It has the same versions and limits,
 *   but lists no sessions, and no reports of the old members' memory.
 */
export function splitSessions(snapshot: Iterable<Uint8Array>): { readonly ids: number[]; readonly header: Uint8Array } {
  const chunks = snapshot[Symbol.iterator]();
  const decodeNextChunk = (): unknown[] => decode(chunks.next().value as Uint8Array) as unknown[];

  const [clusterVersion, fields] = splitClusterTag(decodeNextChunk());
  const [rules, sessionChunkCount, timeMs, ...limits] = fields as HeaderFields;
  const sessions = Array.from({ length: sessionChunkCount }, decodeNextChunk).flat() as SessionRow[];

  const newLimits = withoutMemoryReports(limits);
  const newFields: HeaderFields = [rules, NO_SESSION_CHUNKS, timeMs, ...newLimits];
  return { ids: sessions.map(([id]) => id), header: encode([...clusterTag(clusterVersion), ...newFields]) };
}

/** Size limits may include their basis: the reports of each member's memory, from which the leader derived them. */
function withoutMemoryReports(written: WrittenLimits): WrittenLimits {
  const limits = limitsIn(written);
  const basis = limits[Internal.basis];
  if (basis === undefined) return written;

  const emptyBasis = { ...basis, reports: [] };
  return writtenLimits({ ...limits, [Internal.basis]: emptyBasis });
}
