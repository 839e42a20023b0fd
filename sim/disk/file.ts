// One file of the simulated disk (sim-disk.ts). It keeps synced and unsynced data apart, to simulate a power loss.

/** A change that is not known to be durable. */
export type Change =
  | { readonly kind: "write"; readonly position: number; readonly bytes: Uint8Array }
  | { readonly kind: "truncate"; readonly size: number };

/** This shared buffer is never written to: content allocates its own memory for its first byte. */
const EMPTY = new Uint8Array(0);
const LEAST_BYTES = 1024;

/** A growable byte buffer. */
class Content {
  #bytes: Uint8Array;
  size: number;

  constructor(bytes: Uint8Array = EMPTY) {
    this.#bytes = bytes;
    this.size = bytes.length;
  }

  apply(change: Change): void {
    if (change.kind === "truncate") {
      this.truncate(change.size);
    } else {
      this.write(change.bytes, change.position);
    }
  }

  write(bytes: Uint8Array, position: number): void {
    this.grow(position + bytes.length);
    this.#bytes.set(bytes, position);
  }

  truncate(size: number): void {
    if (size > this.size) this.grow(size);
    this.#bytes.fill(0, size, this.size);
    this.size = size;
  }

  flipBit(position: number, bit: number): void {
    (this.#bytes[position] as number) ^= 1 << bit;
  }

  copy(from = 0, to = this.size): Uint8Array {
    return this.#bytes.slice(from, Math.min(to, this.size));
  }

  /** Pads the content with zeros to at least `size` bytes. */
  grow(size: number): void {
    if (size <= this.size) return;
    if (size > this.#bytes.length) {
      const grown = new Uint8Array(Math.max(size, 2 * this.#bytes.length, LEAST_BYTES));
      grown.set(this.#bytes.subarray(0, this.size));
      this.#bytes = grown;
    }
    this.size = size;
  }
}

/** A file: its durable content, its visible content, and the unsynced changes between the two. */
export class Inode {
  durable = new Content();
  seen = new Content();
  pending: Change[] = [];
  /** A position that cannot be read, or -1. */
  lostSector = -1;

  change(change: Change): void {
    this.seen.apply(change);
    this.pending.push(change);
  }

  /** The first `count` pending changes become durable. */
  settle(count: number): void {
    for (const change of this.pending.splice(0, count)) this.durable.apply(change);
  }

  /** Forgets all that is not durable, after a power loss. */
  restart(): void {
    this.pending = [];
    this.seen = new Content(this.durable.copy());
  }
}
