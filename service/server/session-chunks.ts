// Writes the client sessions (sessions.ts) into a snapshot, between its header and the state machine's chunks. The
// sessions are copied when the snapshot begins, and encoded lazily.

import { encode } from "../../runtime/index.js";
import type { Result } from "../results.js";

/** Maximum sessions in one snapshot chunk. */
const SESSIONS_PER_CHUNK = 4096;
/** A chunk ends early once its sessions have this many cached results, so that it is quick to encode. */
const RESULTS_PER_CHUNK = 32_768;

interface LiveSession {
  readonly id: number;
  readonly token: string;
  /** The sequence number of the session's last applied command. */
  readonly last: number;
  readonly usedAtMs: number;
  readonly results: readonly Result[];
}

/** A point-in-time copy of a session. It shares the list of results, which is copy-on-write. */
type SessionCopy = readonly [id: number, token: string, last: number, usedAtMs: number, results: readonly Result[]];

export function chunksOf(sessions: Iterable<LiveSession>): SessionCopy[][] {
  const chunks: SessionCopy[][] = [];
  let chunk: SessionCopy[] = [];
  // The cached results in the current chunk. Infinity makes the first session begin a chunk.
  let count = Infinity;
  for (const { id, token, last, usedAtMs, results } of sessions) {
    if (chunk.length === SESSIONS_PER_CHUNK || count >= RESULTS_PER_CHUNK) {
      chunks.push((chunk = []));
      count = 0;
    }
    chunk.push([id, token, last, usedAtMs, results]);
    count += results.length;
  }
  return chunks;
}

export function* allChunks(
  header: Uint8Array,
  chunks: readonly SessionCopy[][],
  state: Iterable<Uint8Array>,
): Iterable<Uint8Array> {
  yield header;
  for (const chunk of chunks) {
    yield encode(chunk.map(([id, token, last, usedAtMs, results]) => [id, token, last, usedAtMs, ...results]));
  }
  yield* state;
}
