// A capture is a group's state, frozen at one moment for an online backup. The leader (../node/backup/sender.ts)
// encodes it one piece at a time, as the client pulls the pieces.

import { concatBytes, type Clock } from "../../runtime/index.js";
import { extendChecksum } from "../../storage/index.js";
import { joinChunks, splitSessions } from "../../service/internal.js";
import type { Piece } from "./protocol.js";

/** The most bytes in one reply. */
export const PIECE_BYTES = 1 << 20;
/** A piece ends early after this much work, so that encoding delays neither heartbeats nor other clients. */
const PIECE_MS = 5;

/** The replicated state of a group, as a backup needs it. */
export interface Capturable {
  readonly hasStableSnapshots: boolean;
  snapshot(): Iterable<Uint8Array>;
}

/**
 * Freezes a state, and returns the bytes of its snapshot. A key/value store's snapshot is copy-on-write, so it costs
 * only what later writes replace. A state machine without `hasStableSnapshots` is copied at once.
 */
export function buffersOf(state: Capturable): Iterator<Uint8Array, undefined> {
  const chunks = state.snapshot();
  return state.hasStableSnapshots ? joinLazily(chunks) : joinChunks(chunks).values();
}

/**
 * Like `buffersOf`, for a key/value group without its past. Both its history and the results that its sessions remember
 * hold values that have been deleted since, and a restore drops them anyway. `store` is the machine within `state`.
 */
export function buffersOfPresent(
  state: Capturable,
  store: { snapshotOfPresent(): Iterable<Uint8Array> },
): Iterator<Uint8Array, undefined> {
  const { header } = splitSessions(state.snapshot());
  return joinLazily([header], store.snapshotOfPresent());
}

/** A group's state at one moment, which is encoded a piece at a time. */
export class Capture {
  readonly #buffers: Iterator<Uint8Array, undefined>;
  readonly #clock: Clock;
  readonly #pieceBytes: number;
  #rest: Uint8Array = new Uint8Array(0);
  #crc = 0;

  constructor(buffers: Iterator<Uint8Array, undefined>, clock: Clock, pieceBytes: number) {
    this.#buffers = buffers;
    this.#clock = clock;
    this.#pieceBytes = pieceBytes;
  }

  /** @throws whatever the state machine throws. */
  next(): Piece {
    const end = this.#clock.now() + PIECE_MS;
    const taken: Uint8Array[] = [];
    let room = this.#pieceBytes;
    do {
      if (this.#rest.length === 0) {
        const { value } = this.#buffers.next();
        if (value === undefined) return { bytes: concatBytes(taken), isLast: true, crc: this.#crc };
        this.#rest = value;
      }
      const slice = this.#rest.subarray(0, room);
      this.#rest = this.#rest.subarray(slice.length);
      taken.push(slice);
      this.#crc = extendChecksum(this.#crc, slice);
      room -= slice.length;
    } while (room > 0 && (this.#rest.length > 0 || this.#clock.now() < end));
    return { bytes: concatBytes(taken), isLast: false, crc: this.#crc };
  }

  /** Lets a state machine's generator run its `finally` blocks. */
  close(): void {
    this.#buffers.return?.();
  }
}

/** Returns one chunk's frame, without the magic and the end mark that `joinChunks` puts around a snapshot. */
export const frameOf = (chunk: Uint8Array): Uint8Array[] => joinChunks([chunk]).slice(1, -1);

/** Yields the buffers that `joinChunks` makes of these chunks, but takes each chunk only when it is needed. */
export function* joinLazily(...sections: Iterable<Uint8Array>[]): Generator<Uint8Array, undefined> {
  const [magic, end] = joinChunks([]) as [Uint8Array, Uint8Array];
  yield magic;
  for (const chunks of sections) for (const chunk of chunks) yield* frameOf(chunk);
  yield end;
}
