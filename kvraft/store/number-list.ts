const CHUNK_BITS = 12;
const CHUNK_LENGTH = 1 << CHUNK_BITS;

/** An append-only list of numbers. Its full chunks lie outside V8's heap, and growing never copies them. */
export class NumberList {
  readonly #full: Float64Array[] = [];
  #last: number[] = [];

  get length(): number {
    return this.#full.length * CHUNK_LENGTH + this.#last.length;
  }

  push(value: number): void {
    if (this.#last.push(value) < CHUNK_LENGTH) return;
    this.#full.push(new Float64Array(this.#last));
    this.#last = [];
  }

  at(index: number): number {
    return (this.#full[index >>> CHUNK_BITS] ?? this.#last)[index & (CHUNK_LENGTH - 1)] as number;
  }
}
