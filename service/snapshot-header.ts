import { decode, Internal } from "../runtime/index.js";
import { splitClusterTag } from "./entries.js";
import type { SnapshotChunks } from "./snapshot-chunks.js";

/**
 * Reads from disk the chunks that `Sessions` puts before the state machine's: the header, which counts the others, and
 * the sessions.
 */
export async function takeSessionChunks(chunks: SnapshotChunks): Promise<Uint8Array[]> {
  const take = (): Promise<Uint8Array> => chunks[Internal.prefetch]().then(() => chunks.take());
  const header = await take();
  if (chunks.isOld) return [header];
  const [, [, sessionChunks]] = splitClusterTag(decode(header) as unknown[]);
  const taken = [header];
  while (taken.length <= (sessionChunks as number)) taken.push(await take());
  return taken;
}
