// Lets file-watch.ts notice that an open log segment was overwritten with an older copy of itself. The file's metadata
// would not show that: the copy often has the same length, because segments are preallocated, and `cp` keeps the inode.
// So each check reads a few bytes of recent writes back.
//
// If a busy log is overwritten with a copy that is less than a second old, only the next scrub may notice.

import type { DiskFile } from "../../runtime/index.js";

const SAMPLE_BYTES = 32;
/**
 * If there are more writes between two checks, only the oldest and the newest are sampled. The newest alone could miss
 * an overwrite, because the writes that follow it are intact.
 */
const MAX_WRITES = 64;
/** Samples that lie within this span take one read. */
const MAX_SPAN_BYTES = 256 << 10;
/**
 * A sample counts as overwritten if this many of its bytes differ. Fewer are bit rot, which a scrub repairs while the
 * node serves.
 */
const MIN_WRONG_BYTES = 4;

/** The first and the last bytes of a completed write. */
interface Sample {
  readonly start: number;
  readonly end: number;
  readonly head: Uint8Array;
  readonly tail: Uint8Array;
}

export class WriteSamples {
  readonly #file: DiskFile;
  #samples: Sample[] = [];
  #end: number | undefined;

  constructor(file: DiskFile) {
    this.#file = file;
  }

  /** Call it after a write has completed. */
  add(bytes: Uint8Array, start: number): void {
    const head = new Uint8Array(bytes.subarray(0, SAMPLE_BYTES));
    const tail = new Uint8Array(bytes.subarray(-SAMPLE_BYTES));
    this.#end = start + bytes.length;
    if (this.#samples.length === MAX_WRITES) this.#samples.splice(MAX_WRITES / 2, 1);
    this.#samples.push({ start, end: this.#end, head, tail });
  }

  /** Call it before a truncation begins. */
  truncate(size: number): void {
    this.#samples = this.#samples.filter(({ end }) => end <= size);
    this.#end = size;
  }

  /** Whether the file still has the sampled writes. Writes may go on meanwhile. @throws the disk's error */
  async areIntact(): Promise<boolean> {
    const samples = this.#samples.slice();
    const from = samples[0]?.start ?? 0;
    const length = (samples.at(-1)?.end ?? 0) - from;
    if (length <= 0) return true;
    const span = length <= MAX_SPAN_BYTES ? await this.#file.read(from, length) : undefined;
    const has = async (bytes: Uint8Array, at: number): Promise<boolean> =>
      resembles(
        span?.subarray(at - from, at - from + bytes.length) ?? (await this.#file.read(at, bytes.length)),
        bytes,
      );
    const found = await Promise.all(
      samples.map(({ start, end, head, tail }) => Promise.all([has(head, start), has(tail, end - tail.length)])),
    );
    const lost = samples.find((sample, i) => found[i]?.includes(false) && this.#samples.includes(sample));
    // The next check begins with the lost sample, so no later write can hide it.
    this.#samples.splice(0, Math.max(0, this.#samples.indexOf(lost ?? (samples.at(-1) as Sample))));
    return lost === undefined;
  }

  /** Whether no record follows the last write. Call it between writes. @throws the disk's error */
  async areLast(): Promise<boolean> {
    return this.#end === undefined || (await this.#file.read(this.#end, SAMPLE_BYTES)).every((byte) => byte === 0);
  }
}

function resembles(found: Uint8Array, bytes: Uint8Array): boolean {
  return found.length === bytes.length && found.filter((byte, i) => byte !== bytes[i]).length < MIN_WRONG_BYTES;
}
