import { decode, Internal } from "../runtime/index.js";
import { splitClusterTag } from "./entries.js";
import type { SnapshotChunks } from "./snapshot-chunks.js";

/**
 * Reads from disk the chunks that come before the state machine's. `Sessions` (server/sessions.ts) writes a snapshot
 * as:
 *
 * 1. one header chunk, `[...clusterTag, rules, sessionChunkCount, timeMs, ...limits]`;
 * 2. `sessionChunkCount` chunks of client sessions;
 * 3. the state machine's chunks.
 *
 * Returns the first two parts. A snapshot of release 0.1 (`isOld`) has only one chunk, which is returned alone.
 */
export async function takeSessionChunks(chunks: SnapshotChunks): Promise<Uint8Array[]> {
  const take = (): Promise<Uint8Array> => chunks[Internal.prefetch]().then(() => chunks.take());
  const header = await take();
  if (chunks.isOld) return [header];

  const [, fields] = splitClusterTag(decode(header) as unknown[]);
  const sessionChunkCount = fields[1] as number;
  const sessionChunks: Uint8Array[] = [];
  for (let count = 1; count <= sessionChunkCount; count++) sessionChunks.push(await take());
  return [header, ...sessionChunks];
}
