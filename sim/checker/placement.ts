// The mutable state of the linearizability search (search.ts). A step is one operation on the key (model.ts), and
// placing a step appends it to the order that the search is trying.
//
// A step is "optional" if it never returned, so that the order may leave it out. All other steps are mandatory. A
// "position" is the index of a call or a return among all events in time order.
//
// A "configuration" is a point of the search: the placed steps, the key's state after them, and the writes that are
// "covered", which means that they may be placed without effect (lazy-writes.ts).
//
// The search skips a configuration if a visited one "dominates" it, that is, can do all that it can. The two then have
// the same state and the same mandatory steps placed. Every optional step that the visited one has placed is placed in
// the new one too, and the visited one covers at least the same writes.

import type { Random } from "../../runtime/index.js";
import { ConfigSet } from "./config-set.js";
import { LinkedLists } from "./lists.js";
import { countsVersions, isPure, READ, READ_VERSION, REMOVE, SWAP, WRITE, type Problem } from "./model.js";
import { NEVER } from "./operations.js";

/**
 * The subset test for dominance uses a bit set of this many optional steps at most. Further ones must match exactly.
 */
const MAX_BITS = 512;

// Identifies the return-ordered lists that a step belongs to.
const MUST_RETURN = 1;
const VERSION_OBSERVER = 2;
const RESET = 4;
const VALUE_OBSERVER = 8;

/** An injective hash that spreads a small integer over 32 bits. */
function mix(value: number): number {
  let h = Math.imul(value ^ (value >>> 16), 0x21f0aaad);
  h = Math.imul(h ^ (h >>> 15), 0x735a2d97);
  return h ^ (h >>> 15);
}

/**
 * The current configuration of a search: the placed (linearized) steps, the key's state after them, and
 * `coveredBefore`. It also memoizes visited configurations. Steps are placed and undone in stack order.
 */
export class Placement {
  state: number;
  /**
   * Unplaced puts and appends that were called before this position are "covered". Such a write could have happened
   * just before a put that is already placed, which then overwrote it before anyone read it. So the search may place a
   * covered write without changing the state.
   */
  coveredBefore = 0;
  /** The placed steps, in the order in which they were placed. */
  readonly trail: number[] = [];

  // `calls` holds three circular lists of unplaced steps, in call order. A head is a list's sentinel node, at which a
  // walk starts and ends.
  readonly calls: LinkedLists;
  /** The list of pure steps, which never change the state. */
  readonly readsHead: number;
  /** The list of the other mandatory steps. */
  readonly writesHead: number;
  readonly optionalHead: number;

  // Four circular lists of unplaced mandatory steps, in return order. `end` is the sentinel node of each.
  /** All unplaced mandatory steps. */
  readonly returns: LinkedLists;
  /** The steps that need a certain version. The search looks ahead at them (look-ahead.ts). */
  readonly versionObservers: LinkedLists;
  /** The steps that need a certain value: the reads, and in a history without versions also the swaps. */
  readonly valueObservers: LinkedLists;
  /** In a history without versions, the steps that replace the whole value: writes, swaps and removals. */
  readonly resets: LinkedLists;
  readonly end: number;

  readonly #problem: Problem;
  /** For each step, the flags of the return-ordered lists that it belongs to. */
  readonly #role: Uint8Array;
  readonly #visited: ConfigSet;
  /** The optional steps that are placed, one bit each; those beyond MAX_BITS are part of the hash instead. */
  readonly #placedOptional: Int32Array;
  /** Each step's bit in `#placedOptional`, or -1 if it has none. */
  readonly #bitOf: Int32Array;
  // Zobrist hashing: each step has a random 64-bit number, in two halves. `#high` and `#low` are the XOR of the numbers
  // of the placed steps that have no bit.
  #high = 0;
  #low = 0;
  readonly #highOf: Int32Array;
  readonly #lowOf: Int32Array;
  readonly #salt: number;

  constructor(problem: Problem, random: Random) {
    const { ret, size } = problem;
    this.#problem = problem;
    this.state = problem.initial;
    this.calls = new LinkedLists(size, 3);
    this.readsHead = size;
    this.writesHead = size + 1;
    this.optionalHead = size + 2;
    this.returns = new LinkedLists(size, 1);
    this.versionObservers = new LinkedLists(size, 1);
    this.valueObservers = new LinkedLists(size, 1);
    this.resets = new LinkedLists(size, 1);
    this.end = size;
    this.#role = new Uint8Array(size);
    this.#bitOf = new Int32Array(size).fill(-1);

    let bitCount = 0;
    for (let i = 0; i < size; i++) {
      this.calls.append(this.#headOf(i), i);
      if (ret[i] === NEVER && bitCount < MAX_BITS) this.#bitOf[i] = bitCount++;
    }
    this.#listReturns();

    this.#placedOptional = new Int32Array(Math.ceil(bitCount / 32));
    this.#visited = new ConfigSet(this.#placedOptional.length);
    const randomInt32 = (): number => random.int(0, 2 ** 32 - 1) | 0;
    this.#salt = randomInt32();
    this.#highOf = Int32Array.from({ length: size }, randomInt32);
    this.#lowOf = Int32Array.from({ length: size }, randomInt32);
  }

  /** Returns the head of the list in `calls` to which step i belongs. */
  #headOf(i: number): number {
    if (isPure(this.#problem.kind[i] as number)) return this.readsHead;
    return this.#problem.ret[i] === NEVER ? this.optionalHead : this.writesHead;
  }

  #listReturns(): void {
    const { kind, ret, size, states } = this.#problem;
    const byReturn = Array.from({ length: size }, (_, i) => i).filter((i) => ret[i] !== NEVER);
    byReturn.sort((a, b) => (ret[a] as number) - (ret[b] as number));
    for (const i of byReturn) {
      const k = kind[i] as number;
      let role = MUST_RETURN;
      if (countsVersions(k)) role |= VERSION_OBSERVER;
      if (k === READ || k === READ_VERSION) role |= VALUE_OBSERVER;
      if (!states.versioned && k === SWAP) role |= VALUE_OBSERVER;
      if (!states.versioned && (k === WRITE || k === SWAP || k === REMOVE)) role |= RESET;
      this.#role[i] = role;

      this.returns.append(this.end, i);
      if (role & VERSION_OBSERVER) this.versionObservers.append(this.end, i);
      if (role & VALUE_OBSERVER) this.valueObservers.append(this.end, i);
      if (role & RESET) this.resets.append(this.end, i);
    }
  }

  /** Whether all mandatory steps are placed. */
  isComplete(): boolean {
    return this.returns.next[this.end] === this.end;
  }

  /**
   * Returns the position of the earliest return among the unplaced steps. A step that is called later cannot be next.
   */
  deadline(): number {
    const first = this.returns.next[this.end] as number;
    return first === this.end ? NEVER : (this.#problem.ret[first] as number);
  }

  /** Places step i, which moves it from the lists to the trail. The caller updates `state`. */
  take(i: number): void {
    this.calls.unlink(i);
    const role = this.#role[i] as number;
    if (role & MUST_RETURN) this.returns.unlink(i);
    if (role & VERSION_OBSERVER) this.versionObservers.unlink(i);
    if (role & VALUE_OBSERVER) this.valueObservers.unlink(i);
    if (role & RESET) this.resets.unlink(i);
    this.#toggle(i);
    this.trail.push(i);
  }

  /** Backtracks until the trail has `length` steps. */
  undo(length: number, state: number, coveredBefore: number): void {
    while (this.trail.length > length) {
      const i = this.trail.pop() as number;
      this.calls.relink(i);
      const role = this.#role[i] as number;
      if (role & MUST_RETURN) this.returns.relink(i);
      if (role & VERSION_OBSERVER) this.versionObservers.relink(i);
      if (role & VALUE_OBSERVER) this.valueObservers.relink(i);
      if (role & RESET) this.resets.relink(i);
      this.#toggle(i);
    }
    this.state = state;
    this.coveredBefore = coveredBefore;
  }

  #toggle(i: number): void {
    const bit = this.#bitOf[i] as number;
    if (bit >= 0) {
      this.#placedOptional[bit >> 5] = (this.#placedOptional[bit >> 5] as number) ^ (1 << (bit & 31));
    } else {
      this.#high ^= this.#highOf[i] as number;
      this.#low ^= this.#lowOf[i] as number;
    }
  }

  /** Memoizes the current configuration. Returns false if an equal or dominating one was already known. */
  remember(): boolean {
    const { call } = this.#problem;
    const { next } = this.calls;

    // Two values of `coveredBefore` are equivalent if they cover the same steps. So the memo gets the index of the last
    // covered write instead, plus 1 so that 0 can mean none.
    let lastCovered = 0;
    for (let i = next[this.writesHead] as number; i !== this.writesHead; i = next[i] as number) {
      if ((call[i] as number) >= this.coveredBefore) break;
      lastCovered = i + 1;
    }

    // Mix the state into both halves of the placed steps' hash.
    const stateHash = mix(this.state ^ this.#salt);
    return this.#visited.add(this.#high ^ stateHash, this.#low ^ mix(stateHash), lastCovered, this.#placedOptional);
  }
}
