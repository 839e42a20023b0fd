// The core of the linearizability checker, for histories without store revisions. index.ts runs it for each key. A step
// is one operation on that key (model.ts), and an observer is a step that requires a certain value or version.

import type { Random } from "../../runtime/index.js";
import { APPEND, apply, DIFFERS, READ_VERSION, REMOVE, SWAP, WRITE, type Problem } from "./model.js";
import type { LinkedLists } from "./lists.js";
import { NEVER } from "./operations.js";
import { Placement } from "./placement.js";
import { findReaders, type Readers } from "./readers.js";
import { ABSENT } from "./values.js";

/** `unknown`: the budget or the time was used up first. */
export type Verdict = "linearizable" | "not-linearizable" | "unknown";

/** The number of nodes between two checks of the timeout. It must be a power of two. */
const NODES_PER_CLOCK_READ = 1024;

/**
 * Searches for a linearization of one key's steps: an iterative Wing and Gong search with Lowe's memoization.
 *
 * A configuration is the set of placed (linearized) steps and the state after them. The deadline is the earliest return
 * among the unplaced steps. Only steps called before it are enabled, that is, may be placed next. These pruning rules
 * keep the search small, and each comes with the reason why it is sound:
 *
 * 1. Pure steps, which never change the state given their outcome, are placed as soon as they are enabled and legal:
 *    moving them here in any valid order affects no other step. Purity is a property of the step, not of the state: a
 *    put of the key's current value does not qualify, because it separates what comes before it from what follows. A
 *    step that fixes an open version is a choice, like a write: see States.
 * 2. Steps that never return are optional: the search ends when all others are placed. If two configurations differ
 *    only in their placed optional steps, the one with fewer dominates: it can do all that the other can.
 * 3. Symmetry: of two steps of one class (same effect, same outcome), the one called and returned first goes first,
 *    because they can be swapped in any valid order.
 * 4. Look-ahead: enabled observers, and the one that must return first, have to remain possible: see #isHopeful.
 * 5. All values that no step observes count as one value: see ValueTree.
 * 6. Puts and appends are lazy (except with versions, which count every write). One is placed only if an unplaced step
 *    can observe its result (#isWorthwhile), or if it is at the deadline. Any other is unseen: in a valid order nothing
 *    observes the key between it and the next put, so it may as well stand right before that put. A put therefore
 *    "covers" all puts and appends called before the deadline at which it is placed. A covered write that reaches the
 *    deadline may be placed there without effect; an uncovered one is placed where it is, and is still unseen. The
 *    search never tries the permutations of unseen writes.
 * 7. A put together with all its readers can stand before a later put in the same way: see #placeClosed.
 *
 * The memo stores a random 64-bit hash of each configuration. A collision could hide a solution, but never invent one,
 * so confirm "not-linearizable" by a second search with other hash keys.
 */
export class Search {
  /** Configurations tried so far. */
  nodes = 0;
  /** After "not-linearizable": no order gets past the return at this position. */
  stuckAt = -1;

  readonly #problem: Problem;
  readonly #at: Placement;
  /** Whether pruning 6 applies, and the data that pruning 7 needs. */
  readonly #lazy: boolean;
  readonly #readers: Readers | undefined;
  /** Whether any step both observes and changes the state: a swap or a removal. */
  readonly #swaps: boolean;
  /** No lazy step that must return makes the key absent, so that unseen steps may stand before a removal, too. */
  readonly #removalsCover: boolean;

  // The stack of untried choices of all configurations on the current path, with the states that they lead to. A choice
  // is a step, or ~i for a covered step i that is placed without effect.
  readonly #choices: number[] = [];
  readonly #choiceStates: number[] = [];
  // For each configuration on the current path: where its choices begin, and what to restore when they are exhausted.
  readonly #floor: number[] = [];
  readonly #oldLength: number[] = [];
  readonly #oldState: number[] = [];
  readonly #oldCovered: number[] = [];

  // For pruning 3: the scan in which each class was last seen, and the earliest return and call among its steps in that
  // scan.
  #scan = 0;
  readonly #classScan: Int32Array;
  readonly #classReturn: Int32Array;
  readonly #classCall: Int32Array;
  readonly #classOptional: Int32Array;

  constructor(problem: Problem, random: Random) {
    this.#problem = problem;
    this.#at = new Placement(problem, random);
    this.#lazy = !problem.states.versioned;
    this.#readers = this.#lazy && !problem.appends ? findReaders(problem) : undefined;
    this.#swaps = problem.kind.some((kind) => kind === SWAP || kind === REMOVE);
    const deletes = problem.result.some(
      (value, i) => value === ABSENT && problem.kind[i] === WRITE && problem.ret[i] !== NEVER,
    );
    this.#removalsCover = !deletes;
    this.#classScan = new Int32Array(problem.classes);
    this.#classReturn = new Int32Array(problem.classes);
    this.#classCall = new Int32Array(problem.classes);
    this.#classOptional = new Int32Array(problem.classes);
  }

  /** Searches until decided, until `budget` nodes are spent, or until `isExpired` says so. Call once. */
  run(budget: number, isExpired?: () => boolean): Verdict {
    const at = this.#at;
    this.#settle();
    if (at.isComplete()) return "linearizable";
    if (!this.#isHopeful()) return "not-linearizable";
    this.#open(at.trail.length, at.state, at.covered);
    while (this.#floor.length > 0) {
      if (this.#choices.length === this.#floor.at(-1)) {
        this.#close();
        continue;
      }
      if (++this.nodes > budget) return "unknown";
      if (isExpired && (this.nodes & (NODES_PER_CLOCK_READ - 1)) === 0 && isExpired()) return "unknown";
      const length = at.trail.length;
      const { state, covered } = at;
      this.#place(this.#choices.pop() as number, this.#choiceStates.pop() as number);
      if (at.isComplete()) return "linearizable";
      if (this.#isHopeful() && at.remember()) {
        this.#open(length, state, covered);
      } else {
        at.undo(length, state, covered);
      }
    }
    return "not-linearizable";
  }

  /** Places a choice, which leads to `state`, and then all steps that need no choice. */
  #place(choice: number, state: number): void {
    const at = this.#at;
    const i = choice < 0 ? ~choice : choice;
    const covers = choice >= 0 && this.#lazy && this.#covers(this.#problem.kind[i] as number);
    if (covers) at.covered = at.deadline();
    if (i < this.#problem.size) at.take(i);
    at.state = state;
    if (covers && this.#readers) this.#placeClosed(this.#readers);
    this.#settle();
  }

  /** Unseen steps may stand before a put, and before a removal, as long as they all leave something to remove. */
  #covers(kind: number): boolean {
    return kind === WRITE || (kind === REMOVE && this.#removalsCover);
  }

  /** Pruning 1: places the pure steps that are legal now. */
  #settle(): void {
    const at = this.#at;
    const { call } = this.#problem;
    const { next } = at.calls;
    let read = next[at.reads] as number;
    let deadline = at.deadline();
    for (;;) {
      while (read !== at.reads && (call[read] as number) < deadline) {
        const following = next[read] as number;
        if (apply(this.#problem, read, at.state) === at.state) at.take(read);
        read = following;
      }
      // Placing the step at the deadline moves the deadline, which enables more steps.
      const later = at.deadline();
      if (later === deadline) return;
      deadline = later;
    }
  }

  /**
   * Pruning 7, applied right after a put. A covered put is placed before that put, together with the covered reads of
   * its value, if nothing else can observe it. In any valid order, all its observers can move there with it.
   */
  #placeClosed(readers: Readers): void {
    const at = this.#at;
    const { call, kind, result } = this.#problem;
    const { next } = at.calls;
    const { covered } = at;
    for (let i = next[at.writes] as number; i !== at.writes && (call[i] as number) < covered; i = next[i] as number) {
      if (kind[i] !== WRITE || (readers.last[i] as number) >= covered) continue;
      const value = result[i] as number;
      if (this.#swaps && this.#maySwap(value, readers.horizon[i] as number, i, true)) continue;
      at.take(i);
      for (let r = next[at.reads] as number; r !== at.reads && (call[r] as number) < covered; r = next[r] as number) {
        if (apply(this.#problem, r, value) >= 0) at.take(r);
      }
    }
  }

  /**
   * Pruning 4: an observer is hopeless once the key cannot become what it saw, and no write that leads there can be
   * placed before it returns. With versions it may be hopeless by its version, which only grows, or by its value.
   */
  #isHopeful(): boolean {
    const { observers, seers } = this.#at;
    if (!this.#areHopeful(observers, !this.#lazy) || !this.#areHopeful(seers, false)) return false;
    this.stuckAt = Math.max(this.stuckAt, this.#at.deadline());
    return true;
  }

  #areHopeful({ next }: LinkedLists, byVersion: boolean): boolean {
    const at = this.#at;
    const { call, ret } = this.#problem;
    const deadline = at.deadline();
    const first = next[at.end] as number;
    for (let i = first; i !== at.end; i = next[i] as number) {
      if (i !== first && (call[i] as number) >= deadline) break;
      if (this.#canLeadTo(at.state, i, byVersion) || this.#maySupply(i, byVersion)) continue;
      this.stuckAt = Math.max(this.stuckAt, ret[i] as number);
      return false;
    }
    return true;
  }

  #canLeadTo(state: number, observer: number, byVersion: boolean): boolean {
    const { expected, kind, states, version } = this.#problem;
    if (!byVersion) return this.#canBecome(states.valueOf(state), expected[observer] as number);
    const isAbsent = states.valueOf(state) === ABSENT;
    const least = states.versionOf(state);
    if (version[observer] === 0) return isAbsent && this.#canStillCreate(observer);
    const distance = (version[observer] as number) - least;
    if (distance !== 0) return distance > 0;
    return !isAbsent && (kind[observer] !== READ_VERSION || states.valueOf(state) === expected[observer]);
  }

  #canBecome(from: number, to: number): boolean {
    return this.#problem.appends ? this.#problem.states.values.canBecome(from, to) : from === to;
  }

  /**
   * Whether another unplaced step may, in time, reset the key to a state from which the observer's result is reachable.
   */
  #maySupply(observer: number, byVersion: boolean): boolean {
    const at = this.#at;
    const { call, ret, size, total, version } = this.#problem;
    // Versions are never reused, so a reset can only help an observer that saw the key absent.
    if (byVersion && (version[observer] !== 0 || !this.#canStillCreate(observer))) return false;
    const { next } = at.calls;
    const limit = ret[observer] as number;
    for (const list of [at.writes, at.optional]) {
      for (let i = next[list] as number; i !== list && (call[i] as number) < limit; i = next[i] as number) {
        if (i !== observer && this.#supplies(i, observer, byVersion)) return true;
      }
    }
    for (let i = size; i < total; i++) if (this.#supplies(i, observer, byVersion)) return true;
    return false;
  }

  /** Whether the key's version is still below the one with which the observer creates the key, if it creates it. */
  #canStillCreate(observer: number): boolean {
    const version = this.#problem.next[observer] as number;
    return version === 0 || version > this.#problem.states.versionOf(this.#at.state);
  }

  #supplies(i: number, observer: number, byVersion: boolean): boolean {
    const result = this.#problem.result[i] as number;
    if (byVersion) return result === ABSENT;
    return result >= 0 && this.#canBecome(result, this.#problem.expected[observer] as number);
  }

  /** Pushes the choices of this configuration. The arguments are what to restore after the last choice. */
  #open(length: number, state: number, covered: number): void {
    this.#oldLength.push(length);
    this.#oldState.push(state);
    this.#oldCovered.push(covered);
    const floor = this.#choices.length;
    this.#floor.push(floor);
    // Most promising first: observed steps that return soon, then the step at the deadline, then optional steps.
    if (!this.#lazy && this.#problem.states.isOpen(this.#at.state)) this.#chooseVersions();
    this.#chooseWrites();
    this.#chooseOptional();
    for (let i = this.#problem.size; i < this.#problem.total; i++) this.#chooseUnneeded(i);
    for (let low = floor, high = this.#choices.length - 1; low < high; low++, high--) {
      this.#exchange(this.#choices, low, high);
      this.#exchange(this.#choiceStates, low, high);
    }
  }

  #close(): void {
    this.#floor.pop();
    this.#at.undo(this.#oldLength.pop() as number, this.#oldState.pop() as number, this.#oldCovered.pop() as number);
  }

  #exchange(list: number[], a: number, b: number): void {
    const value = list[a] as number;
    list[a] = list[b] as number;
    list[b] = value;
  }

  #choose(choice: number, state: number): void {
    this.#choices.push(choice);
    this.#choiceStates.push(state);
  }

  #isLazy(i: number): boolean {
    const kind = this.#problem.kind[i];
    return this.#lazy && (kind === WRITE || kind === APPEND);
  }

  /** Adds as choices the observers that would fix the open version. All that agree on it are placed with the first. */
  #chooseVersions(): void {
    const at = this.#at;
    const { call } = this.#problem;
    const { next } = at.calls;
    const deadline = at.deadline();
    const floor = this.#choices.length;
    for (let i = next[at.reads] as number; i !== at.reads && (call[i] as number) < deadline; i = next[i] as number) {
      const state = apply(this.#problem, i, at.state);
      if (state >= 0 && !this.#choiceStates.includes(state, floor)) this.#choose(i, state);
    }
  }

  /** Adds as choices the enabled mandatory steps: the observed ones in return order, then the one at the deadline. */
  #chooseWrites(): void {
    const at = this.#at;
    const { call, ret, classOf } = this.#problem;
    const { next } = at.calls;
    const floor = this.#choices.length;
    const first = at.returns.next[at.end] as number;
    const deadline = ret[first] as number;
    const isCovered = this.#isLazy(first) && (call[first] as number) < at.covered;
    let unseen = -1;
    this.#scan += 2;
    for (let i = next[at.writes] as number; i !== at.writes && (call[i] as number) < deadline; i = next[i] as number) {
      // Pruning 3. A covered step cannot stand in for one that is not: an uncovered step must take effect where it is
      // placed, and a covered one need not.
      const scan = (call[i] as number) < at.covered ? this.#scan : this.#scan + 1;
      const id = classOf[i] as number;
      if ((this.#classScan[id] as number) < this.#scan) this.#classCall[id] = call[i] as number;
      if (this.#classScan[id] === scan && (this.#classReturn[id] as number) <= (ret[i] as number)) continue;
      this.#classScan[id] = scan;
      this.#classReturn[id] = ret[i] as number;

      const state = apply(this.#problem, i, at.state);
      if (state < 0) continue;
      if (!this.#isLazy(i) || this.#isWorthwhile(i, state, i === first && isCovered)) {
        this.#choose(i, state);
      } else if (i === first) {
        unseen = state;
      }
    }
    this.#sortByReturn(floor);
    if (isCovered) {
      this.#choose(~first, at.state);
    } else if (unseen >= 0) {
      this.#choose(first, unseen);
    }
  }

  #sortByReturn(floor: number): void {
    const { ret } = this.#problem;
    const choices = this.#choices;
    for (let end = floor + 1; end < choices.length; end++) {
      for (let i = end; i > floor; i--) {
        if ((ret[choices[i - 1] as number] as number) <= (ret[choices[i] as number] as number)) break;
        this.#exchange(choices, i - 1, i);
        this.#exchange(this.#choiceStates, i - 1, i);
      }
    }
  }

  /** Adds as choices the enabled steps that never return, if placing them can help. */
  #chooseOptional(): void {
    const at = this.#at;
    const { call, classOf } = this.#problem;
    const { next } = at.calls;
    const deadline = at.deadline();
    for (let i = next[at.optional] as number; i !== at.optional; i = next[i] as number) {
      if ((call[i] as number) >= deadline) break;
      // Pruning 3, against optional steps and against those that must return.
      const id = classOf[i] as number;
      if (this.#classOptional[id] === this.#scan) continue;
      this.#classOptional[id] = this.#scan;
      const isMet = (this.#classScan[id] as number) >= this.#scan;
      if (!isMet || (this.#classCall[id] as number) > (call[i] as number)) this.#chooseUnneeded(i);
    }
  }

  #chooseUnneeded(i: number): void {
    const state = apply(this.#problem, i, this.#at.state);
    // A put of the value that is there already may still be needed, to cover what came in between.
    if (state < 0 || (state === this.#at.state && this.#problem.kind[i] !== WRITE)) return;
    if (!this.#lazy || this.#isWorthwhile(i, state, false)) this.#choose(i, state);
  }

  /**
   * Pruning 6: whether an observer not placed yet may see what step x leaves, before the next put.
   *
   * Without appends what follows x is the observer itself, so it must be enabled already: while it is not, x can wait,
   * unless this is its last chance.
   */
  #isWorthwhile(x: number, state: number, isLastChance: boolean): boolean {
    if (this.#problem.appends || isLastChance) return this.#mayBeSeen(x, state);
    const at = this.#at;
    const { call } = this.#problem;
    const { next } = at.calls;
    const deadline = at.deadline();
    for (let i = next[at.reads] as number; i !== at.reads && (call[i] as number) < deadline; i = next[i] as number) {
      if (apply(this.#problem, i, state) >= 0) return true;
    }
    return this.#swaps && this.#maySwap(state, deadline, x, this.#removalsCount());
  }

  /** Whether an unplaced swap or removal, other than x and called before `limit`, may apply to what `value` becomes. */
  #maySwap(value: number, limit: number, x: number, removalsCount: boolean): boolean {
    const at = this.#at;
    const { call, size, total } = this.#problem;
    const { next } = at.calls;
    for (const list of [at.writes, at.optional]) {
      for (let i = next[list] as number; i !== list && (call[i] as number) < limit; i = next[i] as number) {
        if (i !== x && this.#swapsFrom(i, value, removalsCount)) return true;
      }
    }
    for (let i = size; i < total; i++) if (i !== x && this.#swapsFrom(i, value, removalsCount)) return true;
    return false;
  }

  #swapsFrom(i: number, value: number, removalsCount: boolean): boolean {
    const { appends, expected, kind } = this.#problem;
    if (kind[i] === REMOVE) return removalsCount && (appends || value !== ABSENT);
    return kind[i] === SWAP && this.#canBecome(value, expected[i] as number);
  }

  /** A removal needs x's result only if the key is absent without it. Otherwise x may stand before it unseen. */
  #removalsCount(): boolean {
    return !this.#removalsCover || this.#at.state === ABSENT;
  }

  /** The variant of #isWorthwhile for appends: x's result counts if it can still grow into an observed value. */
  #mayBeSeen(x: number, state: number): boolean {
    const at = this.#at;
    const { call, expected, kind } = this.#problem;
    const { next } = at.calls;
    const horizon = this.#horizon(x, state);
    const first = at.observers.next[at.end] as number;
    if (first !== at.end && (call[first] as number) < horizon && this.#canBecome(state, expected[first] as number)) {
      return true;
    }
    for (let i = next[at.reads] as number; i !== at.reads && (call[i] as number) < horizon; i = next[i] as number) {
      if (kind[i] === DIFFERS || this.#canBecome(state, expected[i] as number)) return true;
    }
    return this.#swaps && this.#maySwap(state, horizon, x, this.#removalsCount());
  }

  /**
   * Returns the position before which every observer of x's result is called. By then the key is certainly overwritten:
   * by an uncovered mandatory step, or because the next observer saw a value that is unreachable from x.
   */
  #horizon(x: number, state: number): number {
    const at = this.#at;
    const { call, expected, kind, ret } = this.#problem;
    const first = at.observers.next[at.end] as number;
    const isUnfit = first !== at.end && !this.#canBecome(state, expected[first] as number);
    const limit = isUnfit ? (ret[first] as number) : NEVER;
    const covered = this.#covers(kind[x] as number) ? at.deadline() : at.covered;
    const { next } = at.resets;
    for (let i = next[at.end] as number; i !== at.end && (ret[i] as number) < limit; i = next[i] as number) {
      if (i !== x && (kind[i] !== WRITE || (call[i] as number) >= covered)) return ret[i] as number;
    }
    return limit;
  }
}
