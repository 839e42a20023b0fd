import { decode, encode, Internal } from "../runtime/index.js";
import { clusterTag, splitClusterTag } from "./entries.js";
import type { SessionRow } from "./server/sessions/sessions.js";
import type { HeaderFields } from "./snapshot-header.js";
import { decodeLimits, encodeLimits, type WrittenLimits } from "./state-machine.js";

const NO_SESSION_CHUNKS = 0;

/**
 * Separates the client sessions from a service's snapshot, whose layout snapshot-header.ts describes. A cluster that is
 * restored from a backup must not inherit the old sessions, and gets rid of them in one of two ways:
 *
 * - It ends each of them with a log entry. `ids` holds their ids.
 * - It starts from a new snapshot. `header` is the first chunk for that snapshot. It has the same versions and limits,
 *   but lists no sessions, and says nothing about the old cluster's members.
 */
export function splitSessions(snapshot: Iterable<Uint8Array>): { readonly ids: number[]; readonly header: Uint8Array } {
  const chunks = snapshot[Symbol.iterator]();
  const decodeNextChunk = (): unknown[] => decode(chunks.next().value as Uint8Array) as unknown[];

  const [clusterVersion, fields] = splitClusterTag(decodeNextChunk());
  const [rules, sessionChunkCount, timeMs, ...limits] = fields as HeaderFields;

  const ids: number[] = [];
  for (let count = 1; count <= sessionChunkCount; count++) {
    for (const [id] of decodeNextChunk() as SessionRow[]) ids.push(id);
  }

  const newLimits = withoutMemoryReports(limits);
  const newFields: HeaderFields = [rules, NO_SESSION_CHUNKS, timeMs, ...newLimits];
  return { ids, header: encode([...clusterTag(clusterVersion), ...newFields]) };
}

/** Size limits may include their basis: the reports of each member's memory, from which the leader derived them. */
function withoutMemoryReports(written: WrittenLimits): WrittenLimits {
  const limits = decodeLimits(written);
  const basis = limits[Internal.basis];
  if (basis === undefined) return written;

  const emptyBasis = { ...basis, reports: [] };
  return encodeLimits({ ...limits, [Internal.basis]: emptyBasis });
}
