// Hashes a replica's state for a comparison with the other replicas (comparer.ts). It pauses between slices of work, so
// that the node keeps serving.

import type { Clock } from "../../../runtime/index.js";
import { extendChecksum } from "../../../storage/index.js";

/**
 * Hashing pauses after this much work, or after this many bytes if the clock stands still, as it does in a simulation.
 */
const SLICE_MS = 2;
const SLICE_BYTES = 4 << 20;
/**
 * A pause is proportional to the measured time of the work. It is capped, because a stalled process inflates that time.
 */
const MAX_PAUSE_MS = 1000;

export interface DigestOptions {
  readonly clock: Clock;
  readonly signal: AbortSignal;
  /**
   * The fraction of the thread's time that hashing may take. It is 1 for chunks that must be read before the state
   * changes.
   */
  readonly share: number;
  readonly onProgress: (bytes: number) => void;
}

/**
 * Returns the CRC-32 and the length of the concatenated chunks. @throws the signal's reason, or what `chunks` throws
 */
export async function digestOf(chunks: Iterable<Uint8Array>, options: DigestOptions): Promise<string> {
  const { clock, signal, share, onProgress } = options;
  let crc = 0;
  let bytes = 0;
  let slice = { atMs: clock.now(), bytes };
  for (const chunk of chunks) {
    crc = extendChecksum(crc, chunk);
    bytes += chunk.length;
    const workedMs = clock.now() - slice.atMs;
    if (share === 1 || (workedMs < SLICE_MS && bytes - slice.bytes < SLICE_BYTES)) continue;
    onProgress(bytes);
    await clock.sleep(Math.min(workedMs / share - workedMs, MAX_PAUSE_MS), signal);
    slice = { atMs: clock.now(), bytes };
  }
  onProgress(bytes);
  return `${crc.toString(16).padStart(8, "0")}-${bytes}`;
}
