// Hashes a shard that is moving to another group. The owning group's replicas compare these digests before the move
// completes (confirmations.ts).

import { encodeIntoSharedBuffer } from "../../runtime/index.js";
import { extendChecksum } from "../../service/internal.js";
import { SnapshotDigest, type WriteOp } from "../../kvraft/internal.js";

/**
 * The digest of a moving shard has two stages, like its export: the snapshot, and the snapshot with all writes up to
 * the freeze.
 */
export type Stage = "base" | "final";

/** One replica's digest of a moving shard, from one log entry on. */
export class MoveDigest {
  /** The random id in that log entry, by which the leader asks for this digest. */
  readonly token: string;
  isFrozen = false;
  #base: string | undefined;
  #writes = 0;

  constructor(token: string) {
    this.token = token;
  }

  /** Passes a snapshot's chunks on, and hashes them as they are read. */
  *hashing(chunks: Iterable<Uint8Array>): Generator<Uint8Array> {
    const digest = new SnapshotDigest();
    for (const brief of chunks) {
      // The chunk lies in the encoder's shared buffer. Hashing also encodes, and would overwrite it, so it is copied.
      const chunk = new Uint8Array(brief);
      digest.add(chunk);
      yield chunk;
    }
    this.#base = digest.value;
  }

  addWrite(op: WriteOp): void {
    this.#writes = extendChecksum(this.#writes, encodeIntoSharedBuffer(op));
  }

  /** Returns undefined until the stage is complete. */
  at(stage: Stage): string | undefined {
    if (stage === "base" || this.#base === undefined) return this.#base;
    return this.isFrozen ? `${this.#base}-${this.#writes.toString(16)}` : undefined;
  }
}
