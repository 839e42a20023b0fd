// The two ends of a shard's copy between groups: `Export` encodes it at the owner, and `Arrival` decodes it at the
// target. The shard is one byte stream of *frames*. A frame is a length, followed by a *chunk* of that many bytes:
//
//     | snapshot | snapshot | ... | empty | writes | writes | ...
//
// The empty chunk and the writes occur only in a live move, during which the owner keeps serving. They are the writes
// that the owner has applied since the snapshot.
//
// The mover copies the stream in *parts*, which are byte ranges and ignore the frames. So a part fits any limit on log
// entries, whatever the size of a value. A running CRC-32 is computed as each frame is encoded, and every part carries
// it to the target's log.
//
// So that a live copy catches up, exports.ts throttles writers that outrun it.

import {
  concatBytes,
  decode,
  encodeIntoSharedBuffer,
  Internal,
  InvariantError,
  mustPause,
  Queue,
  runToEnd,
  type Steps,
} from "../../runtime/index.js";
import { extendChecksum, NO_LIMITS, MIN_SERVING_VERSION } from "../../service/internal.js";
import { KvStore, rebasedSnapshot, RestoredState, type WriteContext, type WriteOp } from "../../kvraft/internal.js";
import { Outcome, type ExportPart } from "../protocol.js";

/** The target replays a chunk of writes of this size in a few milliseconds. */
const CHANGES_BYTES = 32 << 10;
const LENGTH_BYTES = 4;

/**
 * A chunk of writes, with the context in which to apply them, and the store's revision and number of keys after them.
 * `rules` is the cluster version.
 */
type Changes = readonly [revision: number, keys: number, rules: number, historyBytes: number, ops: WriteOp[]];

/** The `Changes` that are being collected for one chunk. `bytes` is the encoded size of `ops`. */
interface Batch {
  revision: number;
  keys: number;
  readonly rules: number;
  readonly historyBytes: number;
  readonly ops: WriteOp[];
  bytes: number;
}

/** Returns the snapshot of an empty store whose revisions and versions begin above `floor`. */
export function emptySnapshot(floor: number): Iterable<Uint8Array> {
  const store = new KvStore();
  store.onRules(MIN_SERVING_VERSION);
  return rebasedSnapshot(store, floor, new Set());
}

/** `before` and `after` are the stream's checksums up to the frame's start and end, from when it was encoded. */
interface Frame {
  readonly offset: number;
  readonly bytes: Uint8Array;
  readonly before: number;
  readonly after: number;
}

/** The stream of a shard on one server. It is encoded on demand and kept, because a mover may ask for a part again. */
export class Export {
  /** Identifies this stream. Another server's stream of the same shard may differ. */
  readonly id: string;
  /** The size of all writes since the snapshot. */
  changedBytes = 0;
  /** The end of the furthest part that has been read. */
  readBytes = 0;
  /** The chunks of the snapshot that have yet to be encoded, or null after the last one. */
  #snapshot: Iterator<Uint8Array> | null;
  readonly #unencoded = new Queue<Batch>();
  #hasChanges = false;
  readonly #frames: Frame[] = [];
  #length = 0;

  constructor(id: string, chunks: Iterable<Uint8Array>) {
    this.id = id;
    this.#snapshot = chunks[Symbol.iterator]();
  }

  /** Appends a write that has just been applied to `store`. */
  add(store: KvStore, op: WriteOp, { rules, limits: { historyBytes = 0 } }: WriteContext): void {
    const { length } = encodeIntoSharedBuffer(op);
    const batch = this.#batchFor(rules, historyBytes);

    batch.ops.push(op);
    batch.bytes += length;
    this.changedBytes += length;

    // The target checks its replay against these two.
    batch.revision = store.revision;
    batch.keys = store.size;
  }

  /** Returns the last batch, or appends a new one if that is full or has another context. */
  #batchFor(rules: number, historyBytes: number): Batch {
    const last = this.#unencoded.length === 0 ? undefined : this.#unencoded.at(this.#unencoded.length - 1);
    const hasSameContext = last?.rules === rules && last.historyBytes === historyBytes;
    if (hasSameContext && last.bytes < CHANGES_BYTES) return last;

    const batch: Batch = { revision: 0, keys: 0, rules, historyBytes, ops: [], bytes: 0 };
    this.#unencoded.push(batch);
    return batch;
  }

  /**
   * Returns a part, which is shorter than `maxBytes` if the stream has no more yet. `isFrozen` says that no write will
   * follow. Returns `damaged` if the kept bytes fail their checksum.
   */
  read(offset: number, maxBytes: number, isFrozen = true): ExportPart | Outcome {
    this.encodeBeyond(offset + maxBytes);
    const end = Math.min(offset + maxBytes, this.#length);
    const first = this.#frames.findLastIndex((frame) => frame.offset <= offset);
    const last = this.#frames.findLastIndex((frame) => frame.offset < end);

    const slices: Uint8Array[] = [];
    for (const { bytes, before, after, offset: at } of this.#frames.slice(first, last + 1)) {
      // Verify a frame only in the part in which it ends, so that a frame that spans many parts is hashed once.
      if (at + bytes.length <= end && extendChecksum(before, bytes) !== after) return Outcome.damaged;
      slices.push(bytes.subarray(Math.max(0, offset - at), end - at));
    }

    this.readBytes = Math.max(this.readBytes, end);
    const checksums = [this.#checksumAt(offset), this.#checksumAt(end)] as const;
    return [this.id, concatBytes(slices), isFrozen && end === this.#length, checksums];
  }

  /** Encodes the stream until it is longer than `end`, or has no more. */
  encodeBeyond(end: number): void {
    while (this.#length <= end && this.#encodeNext());
  }

  #checksumAt(offset: number): number {
    const frame = this.#frames.findLast((each) => each.offset <= offset);
    if (frame === undefined || offset === this.#length) return frame?.after ?? 0;
    return extendChecksum(frame.before, frame.bytes.subarray(0, offset - frame.offset));
  }

  /** Returns false if there is nothing to encode. */
  #encodeNext(): boolean {
    const next = this.#snapshot?.next();
    if (next !== undefined && next.done !== true) {
      this.#append(next.value);
      return true;
    }

    this.#snapshot = null;
    const batch = this.#unencoded.shift();
    if (batch === undefined) return false;
    // An empty chunk separates the snapshot from the first chunk of writes.
    if (!this.#hasChanges) this.#append(new Uint8Array(0));
    this.#hasChanges = true;
    const changes: Changes = [batch.revision, batch.keys, batch.rules, batch.historyBytes, batch.ops];
    this.#append(encodeIntoSharedBuffer(changes));
    return true;
  }

  #append(chunk: Uint8Array): void {
    const bytes = new Uint8Array(LENGTH_BYTES + chunk.length);
    new DataView(bytes.buffer).setUint32(0, chunk.length);
    bytes.set(chunk, LENGTH_BYTES);
    const before = this.#frames.at(-1)?.after ?? 0;
    this.#frames.push({ offset: this.#length, bytes, before, after: extendChecksum(before, bytes) });
    this.#length += bytes.length;
  }
}

/**
 * A shard that is being installed. Each part is decoded when it is applied, so that no single log entry takes long. The
 * state is a function of the parts alone.
 */
export class Arrival {
  readonly attempt: number;
  readonly source: string;
  /** The parts so far, which the group's snapshots must hold. */
  readonly parts: Uint8Array[] = [];
  received = 0;
  #checksum = 0;
  readonly #restored = new RestoredState();
  /** A temporary store that applies the later writes to `#restored`. It exists once the snapshot is complete. */
  #replayStore: KvStore | undefined;
  readonly #unread = new Queue<Uint8Array>();
  /** How many bytes of the first part in `#unread` have been read. */
  #skipped = 0;
  /** The total of the bytes in `#unread` that have yet to be read. */
  #unreadBytes = 0;
  /** The length of the next chunk, or -1 if that length comes next. */
  #chunkBytes = -1;

  constructor(attempt: number, source: string) {
    this.attempt = attempt;
    this.source = source;
  }

  /** Appends a part. @throws any error if the stream up to here does not have this checksum, or is not a shard. */
  add(bytes: Uint8Array, checksum?: number): void {
    runToEnd(this.addInSteps(bytes, checksum));
  }

  *addInSteps(bytes: Uint8Array, checksum?: number): Steps {
    this.#checksum = extendChecksum(this.#checksum, bytes);
    if (checksum !== undefined && checksum !== this.#checksum) throw new InvariantError("the part fails its checksum");

    // Copy the bytes: they are a view of a larger buffer, which they would otherwise keep alive.
    const part = new Uint8Array(bytes);
    this.parts.push(part);
    this.#unread.push(part);
    this.received += part.length;
    this.#unreadBytes += part.length;

    while (this.#unreadBytes >= (this.#chunkBytes < 0 ? LENGTH_BYTES : this.#chunkBytes)) {
      if (this.#chunkBytes < 0) {
        this.#chunkBytes = this.#take(LENGTH_BYTES).reduce((sum, byte) => sum * 256 + byte, 0);
      } else {
        yield* this.#addChunk(this.#take(this.#chunkBytes));
        this.#chunkBytes = -1;
      }
    }
  }

  /** Returns the state after the last part, or null if the stream is truncated or no snapshot of a shard. */
  *finish(): Steps<RestoredState | null> {
    const restored = this.#restored;
    if (this.#unreadBytes > 0 || this.#chunkBytes >= 0 || !restored.keyspace.isUpgraded) return null;
    if (this.#replayStore === undefined) yield* this.#finishSnapshot();

    // The terms of the old group mean nothing here. No leader has term 0, so the leases behave as after an election:
    // each lease that a client renews gets its whole TTL again, and the other leases keep their remaining time.
    restored.keyspace.leases.leaseClock.term = 0;
    return restored;
  }

  *#finishSnapshot(): Steps {
    // `RestoredState.finish` does one step of the clean-up, and returns whether more steps remain.
    while (this.#restored.finish()) if (mustPause()) yield;
  }

  *#addChunk(chunk: Uint8Array): Steps {
    if (mustPause()) yield;
    const restored = this.#restored;
    if (this.#replayStore !== undefined) return yield* this.#replay(this.#replayStore, decode(chunk) as Changes);
    if (chunk.length > 0) return restored.add(chunk);

    // An empty chunk ends the snapshot. All later chunks hold writes.
    yield* this.#finishSnapshot();
    this.#replayStore = new KvStore();
    this.#replayStore.adopt(restored);
  }

  *#replay(store: KvStore, [revision, keys, rules, historyBytes, ops]: Changes): Steps {
    // The owner has accepted these writes, so no limit may refuse them here.
    const context = { rules, limits: { ...NO_LIMITS, historyBytes } };
    for (const op of ops) {
      if (mustPause()) yield;
      yield* store[Internal.applyInSteps](op, context);
    }
    if (store.revision !== revision || store.size !== keys) {
      throw new InvariantError("the changes do not lead to the owner's state");
    }
    this.#restored.revision = revision;
  }

  #take(length: number): Uint8Array {
    const slices: Uint8Array[] = [];
    for (let left = length; left > 0;) {
      const part = this.#unread.at(0) as Uint8Array;
      const slice = part.subarray(this.#skipped, this.#skipped + left);
      slices.push(slice);
      left -= slice.length;
      this.#skipped += slice.length;
      if (this.#skipped < part.length) break;
      this.#unread.shift();
      this.#skipped = 0;
    }
    this.#unreadBytes -= length;
    return concatBytes(slices);
  }
}
