// Memoization for the linearizability search (search.ts). A configuration is the set of steps that the search has put
// in order so far, with the key's state after them.

/**
 * The search's memo of dead-end configurations, keyed by a 64-bit hash that is given as two 32-bit halves.
 *
 * The key covers what must be equal for two configurations to be comparable. Two more fields decide dominance: which
 * optional steps (calls that never returned) are used, and how far writes are covered, that is, may count as
 * overwritten unseen. Fewer used steps and further coverage are better. A dominating configuration can reach everything
 * that the dominated one can.
 */
export class ConfigSet {
  /**
   * An open-addressing table, at most 3/4 full. A slot holds both halves of the key and the offset of its first record.
   */
  #slots = new Int32Array(3 * 256);
  #mask = 255;
  #size = 0;
  /** Each record holds the offset of the key's next record (0 if none), the coverage, and the bit set of used steps. */
  #records = new Int32Array(1024);
  #end = 1;
  readonly #words: number;

  /** `words` is the length, in 32-bit words, of the bit set of used optional steps. */
  constructor(words: number) {
    this.#words = words;
  }

  /** Adds a configuration. Returns false if an equal or dominating one is already known. */
  add(high: number, low: number, covered: number, used: Int32Array): boolean {
    if (this.#size * 4 > this.#mask * 3) this.#growSlots();
    const slot = this.#find(high, low);
    let record = this.#slots[slot + 2] as number;
    if (record === 0) this.#size++;
    for (; record !== 0; record = this.#records[record] as number) {
      const order = this.#compare(record, covered, used);
      if (order === KNOWN_IS_AS_GOOD) return false;
      if (order === NEW_IS_BETTER) {
        this.#write(record, covered, used);
        return true;
      }
    }
    if (this.#end + 2 + this.#words > this.#records.length) {
      const records = new Int32Array(this.#records.length * 2 + this.#words);
      records.set(this.#records);
      this.#records = records;
    }
    this.#records[this.#end] = this.#slots[slot + 2] as number;
    this.#write(this.#end, covered, used);
    this.#slots[slot] = high;
    this.#slots[slot + 1] = low;
    this.#slots[slot + 2] = this.#end;
    this.#end += 2 + this.#words;
    return true;
  }

  #write(record: number, covered: number, used: Int32Array): void {
    this.#records[record + 1] = covered;
    for (let w = 0; w < this.#words; w++) this.#records[record + 2 + w] = used[w] as number;
  }

  #compare(record: number, covered: number, used: Int32Array): number {
    const known = this.#records[record + 1] as number;
    let knownIsAsGood = known >= covered;
    let newIsAsGood = covered >= known;
    for (let w = 0; w < this.#words && (knownIsAsGood || newIsAsGood); w++) {
      const old = this.#records[record + 2 + w] as number;
      const now = used[w] as number;
      if ((old & ~now) !== 0) knownIsAsGood = false;
      if ((now & ~old) !== 0) newIsAsGood = false;
    }
    return knownIsAsGood ? KNOWN_IS_AS_GOOD : newIsAsGood ? NEW_IS_BETTER : INCOMPARABLE;
  }

  /** Returns the slot that holds the key, or the empty slot in which it would be inserted. */
  #find(high: number, low: number): number {
    for (let slot = (low ^ (low >>> 15)) & this.#mask; ; slot = (slot + 1) & this.#mask) {
      const at = slot * 3;
      if (this.#slots[at + 2] === 0 || (this.#slots[at] === high && this.#slots[at + 1] === low)) return at;
    }
  }

  #growSlots(): void {
    const old = this.#slots;
    this.#slots = new Int32Array(old.length * 2);
    this.#mask = this.#mask * 2 + 1;
    for (let at = 0; at < old.length; at += 3) {
      if (old[at + 2] === 0) continue;
      const slot = this.#find(old[at] as number, old[at + 1] as number);
      this.#slots.set(old.subarray(at, at + 3), slot);
    }
  }
}

const KNOWN_IS_AS_GOOD = 0;
const NEW_IS_BETTER = 1;
const INCOMPARABLE = 2;
