// The mutable state of the linearizability search (search.ts). A step is one operation on the key (model.ts), and
// placing a step appends it to the order that the search is trying.

import type { Random } from "../../runtime/index.js";
import { ConfigSet } from "./config-set.js";
import { LinkedLists } from "./lists.js";
import { countsVersions, isPure, READ, READ_VERSION, REMOVE, SWAP, WRITE, type Problem } from "./model.js";
import { NEVER } from "./operations.js";

/** Maximum number of optional steps that are compared as sets. Each adds a bit to every memoized configuration. */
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
 * The current configuration of a search: the placed (linearized) steps, the key's state after them, and how far writes
 * are covered (see Search). It also memoizes visited configurations. Steps are placed and undone in stack order.
 */
export class Placement {
  state: number;
  /**
   * Puts and appends called before this position are covered: a placed put may have overwritten them unseen, so they
   * can be placed without effect.
   */
  covered = 0;
  /** The placed steps, in the order in which they were placed. */
  readonly trail: number[] = [];

  // Three lists of unplaced steps in call order: pure, other mandatory, and optional steps. Each ends at its head.
  readonly calls: LinkedLists;
  readonly reads: number;
  readonly writes: number;
  readonly optional: number;
  // Lists of the unplaced steps that must return, in return order. Each list ends at `end`. There are lists of:
  // - all such steps;
  // - observers, which need a certain value (with versions: a certain version);
  // - with versions, seers, which also need a certain value;
  // - without versions, resets, which overwrite the key unconditionally.
  readonly returns: LinkedLists;
  readonly observers: LinkedLists;
  readonly seers: LinkedLists;
  readonly resets: LinkedLists;
  readonly end: number;

  readonly #problem: Problem;
  readonly #role: Uint8Array;
  readonly #seen: ConfigSet;
  /** The optional steps that are placed, one bit each; those beyond MAX_BITS are part of the key instead. */
  readonly #used: Int32Array;
  readonly #bitOf: Int32Array;
  // Zobrist hashing: a configuration's hash is the XOR of the keys of its steps and the key of its state.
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
    let optional = 0;
    for (let i = 0; i < size; i++) {
      const isOptional = ret[i] === NEVER;
      this.calls.append(isPure(kind[i] as number) ? this.reads : isOptional ? this.optional : this.writes, i);
      if (isOptional && optional < MAX_BITS) this.#bitOf[i] = optional++;
    }
    this.#listReturns();
    this.#used = new Int32Array(Math.ceil(optional / 32));
    this.#seen = new ConfigSet(this.#used.length);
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
      this.#used[bit >> 5] = (this.#used[bit >> 5] as number) ^ (1 << (bit & 31));
    } else {
      this.#high ^= this.#highOf[i] as number;
      this.#low ^= this.#lowOf[i] as number;
    }
  }

  /** Memoizes the current configuration. Returns false if an equal or dominating one was already known. */
  remember(): boolean {
    const { call } = this.#problem;
    const { next } = this.calls;
    // Two coverage positions are equivalent if they cover the same steps.
    let lastCovered = 0;
    for (let i = next[this.writes] as number; i !== this.writes; i = next[i] as number) {
      if ((call[i] as number) >= this.covered) break;
      lastCovered = i + 1;
    }
    const state = mix(this.state ^ this.#salt);
    return this.#seen.add(this.#high ^ state, this.#low ^ mix(state), lastCovered, this.#used);
  }
}
