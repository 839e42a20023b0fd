// The format of a service's snapshot, which snapshotter.ts takes and restores. A snapshot is a list of chunks:
//
//   header | chunks of client sessions | the state machine's chunks
//
// The sessions are copied when the snapshot begins, and encoded lazily.

import { decodePooled, encode } from "../../../runtime/index.js";
import { clusterTag, splitClusterTag } from "../../entries.js";
import type { Result } from "../../results.js";
import type { WrittenLimits } from "../../state-machine.js";
import type { Versions } from "../../versions.js";
import type { TrackedSession } from "./session-table.js";

const SESSIONS_PER_CHUNK = 4096;
/** A chunk ends early once its sessions have this many cached results, so that it is quick to encode. */
const RESULTS_PER_CHUNK = 32_768;

/**
 * A client session as a snapshot stores it, with its last sequence number and the cached results that deduplicate
 * retries.
 */
export type SessionRow = readonly [id: number, token: string, last: number, usedAtMs: number, ...results: Result[]];

/** The replicated state that a snapshot's header records. */
interface Header {
  readonly versions: Versions;
  /** The log time, which is the clock that leaders write into the log. */
  readonly timeMs: number;
  readonly limits: WrittenLimits;
}

/**
 * The fields of the header chunk. `rules` is the state machine version, and `chunkCount` counts the chunks of sessions.
 * From cluster version 2 on, a tag with the cluster version precedes them.
 */
type HeaderFields = [rules: number, chunkCount: number, timeMs: number, ...limits: WrittenLimits];

// ---- writing --------------------------------------------------------------------------------------------------------

/**
 * A point-in-time copy of a session, which becomes a `SessionRow` when it is encoded. Unlike a row, it is cheap to
 * make, because it shares the list of results, which is copy-on-write.
 */
type SessionCopy = readonly [id: number, token: string, last: number, usedAtMs: number, results: readonly Result[]];

/** Returns all chunks of a snapshot. It captures the header and the sessions at once, and not when it is iterated. */
export function snapshotChunksOf(
  { versions, timeMs, limits }: Header,
  sessions: Iterable<TrackedSession>,
  machineChunks: Iterable<Uint8Array>,
): Iterable<Uint8Array> {
  const sessionChunks = copyIntoChunks(sessions);
  const fields: HeaderFields = [versions.rules, sessionChunks.length, timeMs, ...limits];
  return allChunks(encode([...clusterTag(versions.cluster), ...fields]), sessionChunks, machineChunks);
}

function copyIntoChunks(sessions: Iterable<TrackedSession>): SessionCopy[][] {
  const chunks: SessionCopy[][] = [];
  let chunk: SessionCopy[] | undefined;
  let resultsInChunk = 0;
  for (const { session, usedAtMs } of sessions) {
    const { id, token, lastSeq, results } = session;
    if (chunk === undefined || chunk.length === SESSIONS_PER_CHUNK || resultsInChunk >= RESULTS_PER_CHUNK) {
      chunk = [];
      chunks.push(chunk);
      resultsInChunk = 0;
    }
    chunk.push([id, token, lastSeq, usedAtMs, results]);
    resultsInChunk += results.length;
  }
  return chunks;
}

function* allChunks(
  header: Uint8Array,
  chunks: readonly SessionCopy[][],
  machineChunks: Iterable<Uint8Array>,
): Iterable<Uint8Array> {
  yield header;
  for (const chunk of chunks) {
    yield encode(chunk.map(([id, token, last, usedAtMs, results]) => [id, token, last, usedAtMs, ...results]));
  }
  yield* machineChunks;
}

// ---- reading --------------------------------------------------------------------------------------------------------

/** A snapshot whose header has been read. The caller checks the versions before it reads the rest. */
export interface OpenedSnapshot extends Header {
  /** Call this once, before `machineChunks` is read. */
  readonly readSessions: () => SessionRow[];
  readonly machineChunks: Iterable<Uint8Array>;
}

/** Decodes the header chunk. `takeChunk` must return the next chunk of sessions each time that it is called. */
export function openSnapshot(
  header: Uint8Array,
  takeChunk: () => Uint8Array,
  machineChunks: Iterable<Uint8Array>,
): OpenedSnapshot {
  const [cluster, fields] = splitClusterTag(decodePooled(header) as unknown[]);
  const [rules, chunkCount, timeMs, ...limits] = fields as HeaderFields;

  const readSessions = (): SessionRow[] => {
    const rows: SessionRow[] = [];
    for (let i = 0; i < chunkCount; i++) rows.push(...(decodePooled(takeChunk()) as SessionRow[]));
    return rows;
  };
  return { versions: { cluster, rules }, timeMs, limits, readSessions, machineChunks };
}
