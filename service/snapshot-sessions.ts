import { decode, encode } from "../runtime/index.js";
import { clusterTag, splitClusterTag } from "./entries.js";
import type { SessionRow } from "./server/sessions.js";

/**
 * Reads the part of a snapshot that `Sessions` puts before the state machine's chunks. Returns the ids of the sessions, and the
 * first chunk of a snapshot that has the same versions and limits, but no session.
 */
export function splitSessions(snapshot: Iterable<Uint8Array>): { readonly ids: number[]; readonly header: Uint8Array } {
  const chunks = snapshot[Symbol.iterator]();
  const next = (): unknown[] => decode(chunks.next().value as Uint8Array) as unknown[];
  const [cluster, [rules, sessionChunks, ...rest]] = splitClusterTag(next());
  const rows = Array.from({ length: sessionChunks as number }, next).flat() as SessionRow[];
  return { ids: rows.map(([id]) => id), header: encode([...clusterTag(cluster), rules, 0, ...rest]) };
}
