import { decode, encode, Internal } from "../runtime/index.js";
import { clusterTag, splitClusterTag } from "./entries.js";
import type { SessionRow } from "./server/sessions.js";
import { limitsIn, writtenLimits, type WrittenLimits } from "./state-machine.js";

/**
 * Reads the start of a service's snapshot: the header and the client sessions, which `Sessions` (server/sessions.ts)
 * puts before the state machine's chunks. Returns the ids of the sessions, and the first chunk of a snapshot that has
 * the same versions and limits, but no session and no reports of the members' memory.
 */
export function splitSessions(snapshot: Iterable<Uint8Array>): { readonly ids: number[]; readonly header: Uint8Array } {
  const chunks = snapshot[Symbol.iterator]();
  const next = (): unknown[] => decode(chunks.next().value as Uint8Array) as unknown[];
  const [cluster, [rules, sessionChunks, timeMs, ...written]] = splitClusterTag(next());
  const rows = Array.from({ length: sessionChunks as number }, next).flat() as SessionRow[];
  // The size limits may include their basis: the reports of each member's memory, from which the leader derived them.
  const { [Internal.basis]: basis, ...limits } = limitsIn(written as unknown as WrittenLimits);
  const rest =
    basis === undefined ? written : writtenLimits({ ...limits, [Internal.basis]: { ...basis, reports: [] } });
  return { ids: rows.map(([id]) => id), header: encode([...clusterTag(cluster), rules, 0, timeMs, ...rest]) };
}
