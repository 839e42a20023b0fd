// The mutable state of the linearizability search (search.ts). A step is one operation on the key (model.ts), and
// placing a step appends it to the order that the search is trying.
//
// A step is "optional" if it never returned, so that the order may leave it out. All other steps are mandatory. A
// "position" is the index of a call or a return among all events in time order.
//
// A configuration "dominates" another if it can do all that the other can. That is so if both have the same state and
// the same mandatory steps placed, and the first has placed only a subset of the other's optional steps and covers at
// least the same writes (see `Placement.covered`). The search skips a configuration that a visited one dominates.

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
const OBSERVER = 2;
const RESET = 4;
const SEER = 8;

/** An injective hash that spreads a small integer over 32 bits. */
function mix(value: number): number {
  let h = Math.imul(value ^ (value >>> 16), 0x21f0aaad);
  h = Math.imul(h ^ (h >>> 15), 0x735a2d97);
  return h ^ (h >>> 15);
}

/**
 * The current configuration of a search: the placed (linearized) steps, the key's state after them, and `covered`.
 * It also memoizes visited configurations. Steps are placed and undone in stack order.
 */
export class Placement {
  state: number;
  /**
   * Unplaced puts and appends that were called before this position are "covered". Such a write could have happened
   * just before a put that is already placed, which then overwrote it before anyone read it. So the search may place a
   * covered write without changing the state.
   */
  covered = 0;
  /** The placed steps, in the order in which they were placed. */
  readonly trail: number[] = [];

  // `calls` holds three circular lists of unplaced steps, in call order. `reads`, `writes` and `optional` are their
  // sentinel nodes, at which a walk starts and ends.
  readonly calls: LinkedLists;
  /** The list of pure steps, which never change the state. */
  readonly reads: number;
  /** The list of the other mandatory steps. */
  readonly writes: number;
  readonly optional: number;

  // Four circular lists of unplaced mandatory steps, in return order. `end` is the sentinel node of each.
  /** All unplaced mandatory steps. */
  readonly returns: LinkedLists;
  /**
   * The steps that need a certain version, or a certain value if the history has no versions. The search abandons a
   * configuration in which one of them can no longer succeed.
   */
  readonly observers: LinkedLists;
  /**
   * In a history with versions, the reads, which need a certain value. The search looks ahead at them in the same way.
   */
  readonly seers: LinkedLists;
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
    const { kind, ret, size } = problem;
    this.#problem = problem;
    this.state = problem.initial;
    this.calls = new LinkedLists(size, 3);
    this.reads = size;
    this.writes = size + 1;
    this.optional = size + 2;
    this.returns = new LinkedLists(size, 1);
    this.observers = new LinkedLists(size, 1);
    this.seers = new LinkedLists(size, 1);
    this.resets = new LinkedLists(size, 1);
    this.end = size;
    this.#role = new Uint8Array(size);
    this.#bitOf = new Int32Array(size).fill(-1);

    let bitCount = 0;
    for (let i = 0; i < size; i++) {
      const isOptional = ret[i] === NEVER;
      this.calls.append(isPure(kind[i] as number) ? this.reads : isOptional ? this.optional : this.writes, i);
      if (isOptional && bitCount < MAX_BITS) this.#bitOf[i] = bitCount++;
    }
    this.#listReturns();

    this.#placedOptional = new Int32Array(Math.ceil(bitCount / 32));
    this.#visited = new ConfigSet(this.#placedOptional.length);
    const bits = (): number => random.int(0, 2 ** 32 - 1) | 0;
    this.#salt = bits();
    this.#highOf = Int32Array.from({ length: size }, bits);
    this.#lowOf = Int32Array.from({ length: size }, bits);
  }

  #listReturns(): void {
    const { kind, ret, size, states } = this.#problem;
    const byReturn = Array.from({ length: size }, (_, i) => i).filter((i) => ret[i] !== NEVER);
    byReturn.sort((a, b) => (ret[a] as number) - (ret[b] as number));
    for (const i of byReturn) {
      const k = kind[i] as number;
      const isObserver = states.versioned ? countsVersions(k) : k === READ || k === SWAP;
      const isSeer = states.versioned && (k === READ || k === READ_VERSION);
      const isReset = !states.versioned && (k === WRITE || k === SWAP || k === REMOVE);
      this.#role[i] = MUST_RETURN | (isObserver ? OBSERVER : 0) | (isReset ? RESET : 0) | (isSeer ? SEER : 0);
      this.returns.append(this.end, i);
      if (isObserver) this.observers.append(this.end, i);
      if (isSeer) this.seers.append(this.end, i);
      if (isReset) this.resets.append(this.end, i);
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
    if (role & OBSERVER) this.observers.unlink(i);
    if (role & SEER) this.seers.unlink(i);
    if (role & RESET) this.resets.unlink(i);
    this.#toggle(i);
    this.trail.push(i);
  }

  /** Backtracks until the trail has `length` steps. */
  undo(length: number, state: number, covered: number): void {
    while (this.trail.length > length) {
      const i = this.trail.pop() as number;
      this.calls.relink(i);
      const role = this.#role[i] as number;
      if (role & MUST_RETURN) this.returns.relink(i);
      if (role & OBSERVER) this.observers.relink(i);
      if (role & SEER) this.seers.relink(i);
      if (role & RESET) this.resets.relink(i);
      this.#toggle(i);
    }
    this.state = state;
    this.covered = covered;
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

    // Two values of `covered` are equivalent if they cover the same steps. So the memo gets the index of the last
    // covered write instead, plus 1 so that 0 can mean none.
    let lastCovered = 0;
    for (let i = next[this.writes] as number; i !== this.writes; i = next[i] as number) {
      if ((call[i] as number) >= this.covered) break;
      lastCovered = i + 1;
    }

    // Mix the state into both halves of the placed steps' hash.
    const stateHash = mix(this.state ^ this.#salt);
    return this.#visited.add(this.#high ^ stateHash, this.#low ^ mix(stateHash), lastCovered, this.#placedOptional);
  }
}
