// The start of a service's snapshot. server/sessions/snapshotter.ts writes a snapshot as:
//
// 1. one header chunk, `[...clusterTag, ...HeaderFields]`;
// 2. `sessionChunkCount` chunks of client sessions;
// 3. the state machine's chunks.

import { decode } from "../runtime/index.js";
import { splitClusterTag } from "./entries.js";
import type { SnapshotChunks } from "./snapshot-chunks.js";
import type { WrittenLimits } from "./state-machine.js";

/** The fields of a snapshot's header that follow the cluster version. `rules` is the state machine version. */
export type HeaderFields = readonly [
  rules: number,
  sessionChunkCount: number,
  timeMs: number,
  ...limits: WrittenLimits,
];

/**
 * Reads the header chunk and the session chunks from disk. A snapshot of data format 1 (`isOld`) has only one chunk,
 * which is returned alone.
 */
export async function takeHeaderAndSessions(chunks: SnapshotChunks): Promise<Uint8Array[]> {
  const take = (): Promise<Uint8Array> => chunks.prefetch().then(() => chunks.take());
  const header = await take();
  if (chunks.isOld) return [header];

  const [, fields] = splitClusterTag(decode(header) as unknown[]);
  const [, sessionChunkCount] = fields as HeaderFields;
  const sessionChunks: Uint8Array[] = [];
  for (let count = 1; count <= sessionChunkCount; count++) sessionChunks.push(await take());
  return [header, ...sessionChunks];
}
