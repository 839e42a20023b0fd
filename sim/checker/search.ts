// The core of the linearizability checker, for histories without store revisions. index.ts runs it for each key.
//
// A step is one operation on that key (model.ts). It is a number that indexes the arrays of the `Problem`. Its `call`
// and `ret` are positions among the history's events in time order. The search treats three groups of steps
// differently:
//
// - A mandatory step has returned, so it must be part of the order.
// - An optional step never returned, so it may take effect once or not at all.
// - A free step may take effect at any time, and any number of times. Only shrink.ts adds free steps. They are numbered
//   from `problem.size` up to `problem.total`.
//
// An observer is a step that requires a certain value or version, such as a read. A swap is a successful cas, and a
// removal is a delete that found the key. A state is the number of a value, or of a value with its version. `apply`
// returns the state after a step, or -1 if the step is illegal.

import type { Random } from "../../runtime/index.js";
import { LazyWrites } from "./lazy-writes.js";
import { LookAhead } from "./look-ahead.js";
import { APPEND, apply, WRITE, type Problem } from "./model.js";
import { Placement } from "./placement.js";
import { Symmetry } from "./symmetry.js";

/** `unknown`: the budget or the time was used up first. */
export type Verdict = "linearizable" | "not-linearizable" | "unknown";

/** The number of nodes between two checks of the timeout. It must be a power of two. */
const NODES_PER_CLOCK_READ = 1024;

/**
 * Searches for a linearization of one key's steps: an iterative Wing and Gong search with Lowe's memoization.
 *
 * A configuration is the set of placed (linearized) steps and the state after them. The deadline is the earliest return
 * among the unplaced steps. Only steps called before it are enabled, that is, may be placed next. These pruning rules
 * keep the search small:
 *
 * 1. Pure steps, which never change the state given their outcome, are placed as soon as they are enabled and legal:
 *    moving them here in any valid order affects no other step. Purity is a property of the step, not of the state: a
 *    put of the key's current value does not qualify, because it separates what comes before it from what follows.
 *    There is one exception. If a key was created after deletes, its version is "open": only a lower bound is known. A
 *    read that reports the exact version changes the state, so it is a choice, like a write.
 * 2. Steps that never return are optional: the search ends when all others are placed. If two configurations differ
 *    only in their placed optional steps, the one with fewer dominates: it can do all that the other can.
 * 3. Of two steps with the same effect and outcome, the one called and returned first goes first (symmetry.ts).
 * 4. The next observers have to remain possible (look-ahead.ts).
 * 5. All values that no step observes count as one value (values.ts).
 * 6. Puts and appends are lazy: the search places one only if an unplaced step can observe its result, or if it is at
 *    the deadline. A write is "covered" if it could have happened just before a put that is already placed. It may then
 *    be placed without effect (lazy-writes.ts).
 * 7. A covered put can be placed without effect together with all its readers, if they were called in time too
 *    (lazy-writes.ts).
 *
 * The memo stores a random 64-bit hash of each configuration. A collision could hide a solution, but never invent one,
 * so confirm "not-linearizable" by a second search with other hash keys.
 */
export class Search {
  /** Configurations tried so far. */
  nodes = 0;

  readonly #problem: Problem;
  /** The current configuration, with linked lists of the unplaced steps. */
  readonly #placement: Placement;
  readonly #symmetry: Symmetry;
  readonly #lookAhead: LookAhead;
  /** Null if steps report versions, which turns rules 6 and 7 off. */
  readonly #lazyWrites: LazyWrites | null;

  // The stack of untried choices of all configurations on the current path, with the states that they lead to. A choice
  // is a step, or ~i for a covered step i that is placed without effect.
  readonly #choices: number[] = [];
  readonly #choiceStates: number[] = [];
  // For each configuration on the current path: where its choices begin, and what to restore when they are exhausted.
  readonly #firstChoice: number[] = [];
  readonly #oldLength: number[] = [];
  readonly #oldState: number[] = [];
  readonly #oldCoveredBefore: number[] = [];

  constructor(problem: Problem, random: Random) {
    this.#problem = problem;
    this.#placement = new Placement(problem, random);
    this.#symmetry = new Symmetry(problem);
    this.#lookAhead = new LookAhead(problem, this.#placement);
    this.#lazyWrites = problem.states.versioned ? null : new LazyWrites(problem, this.#placement);
  }

  /** After "not-linearizable": no order gets past the return at this position. */
  get stuckAt(): number {
    return this.#lookAhead.stuckAt;
  }

  /** Searches until decided, until `budget` nodes are spent, or until `isExpired` says so. Call once. */
  run(budget: number, isExpired?: () => boolean): Verdict {
    const placement = this.#placement;
    this.#placePureSteps();
    if (placement.isComplete()) return "linearizable";
    if (!this.#lookAhead.isHopeful()) return "not-linearizable";

    this.#pushFrame(placement.trail.length, placement.state, placement.coveredBefore);
    while (this.#firstChoice.length > 0) {
      if (this.#choices.length === this.#firstChoice.at(-1)) {
        this.#popFrame();
        continue;
      }
      this.nodes++;
      if (this.nodes > budget) return "unknown";
      const isTimeCheckDue = (this.nodes & (NODES_PER_CLOCK_READ - 1)) === 0;
      if (isTimeCheckDue && isExpired?.()) return "unknown";

      const { length } = placement.trail;
      const { state, coveredBefore } = placement;
      this.#place(this.#choices.pop() as number, this.#choiceStates.pop() as number);
      if (placement.isComplete()) return "linearizable";

      // `remember` returns false if the search has been here before.
      const isWorthExploring = this.#lookAhead.isHopeful() && placement.remember();
      if (isWorthExploring) {
        this.#pushFrame(length, state, coveredBefore);
      } else {
        placement.undo(length, state, coveredBefore);
      }
    }
    return "not-linearizable";
  }

  /** Places a choice, which leads to `state`, and then all steps that need no choice. */
  #place(choice: number, state: number): void {
    const placement = this.#placement;
    const hasEffect = choice >= 0;
    const i = hasEffect ? choice : ~choice;
    const covers = hasEffect && this.#lazyWrites !== null && this.#lazyWrites.covers(i);
    if (covers) placement.coveredBefore = placement.deadline();

    // A free step stays available, so it is not marked as placed.
    if (i < this.#problem.size) placement.take(i);
    placement.state = state;

    if (covers) this.#lazyWrites?.placePutsWithReaders();
    this.#placePureSteps();
  }

  /** Rule 1: places the pure steps that are legal now. */
  #placePureSteps(): void {
    const placement = this.#placement;
    const { call } = this.#problem;
    const { next } = placement.calls;
    let read = next[placement.readsHead] as number;
    let deadline = placement.deadline();
    for (;;) {
      while (read !== placement.readsHead && (call[read] as number) < deadline) {
        const following = next[read] as number;
        if (apply(this.#problem, read, placement.state) === placement.state) placement.take(read);
        read = following;
      }
      // Placing the step at the deadline moves the deadline, which enables more steps.
      const later = placement.deadline();
      if (later === deadline) return;
      deadline = later;
    }
  }

  /** Pushes the choices of this configuration. The arguments are what to restore after the last choice. */
  #pushFrame(length: number, state: number, coveredBefore: number): void {
    this.#oldLength.push(length);
    this.#oldState.push(state);
    this.#oldCoveredBefore.push(coveredBefore);
    const firstChoice = this.#choices.length;
    this.#firstChoice.push(firstChoice);

    // Most promising first: observed steps that return soon, then the step at the deadline, then optional steps.
    const { size, states, total } = this.#problem;
    if (states.versioned && states.isOpen(this.#placement.state)) this.#chooseVersions();
    this.#symmetry.beginScan();
    this.#chooseWrites();
    this.#chooseOptional();
    for (let free = size; free < total; free++) this.#chooseIfUseful(free);

    // `run` pops choices from the end, so reverse the new ones to have the most promising tried first.
    for (let low = firstChoice, high = this.#choices.length - 1; low < high; low++, high--) {
      this.#exchange(this.#choices, low, high);
      this.#exchange(this.#choiceStates, low, high);
    }
  }

  #popFrame(): void {
    this.#firstChoice.pop();
    this.#placement.undo(
      this.#oldLength.pop() as number,
      this.#oldState.pop() as number,
      this.#oldCoveredBefore.pop() as number,
    );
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

  /**
   * Adds a choice for each exact version that an enabled read reports, while only a lower bound is known. Rule 1 then
   * places the other reads of the same version.
   */
  #chooseVersions(): void {
    const { call } = this.#problem;
    const { calls, readsHead: head } = this.#placement;
    const { next } = calls;
    const deadline = this.#placement.deadline();
    const firstChoice = this.#choices.length;
    for (let i = next[head] as number; i !== head && (call[i] as number) < deadline; i = next[i] as number) {
      const state = apply(this.#problem, i, this.#placement.state);
      if (state >= 0 && !this.#choiceStates.includes(state, firstChoice)) this.#choose(i, state);
    }
  }

  /** Adds as choices the enabled mandatory steps: the observed ones in return order, then the one at the deadline. */
  #chooseWrites(): void {
    const placement = this.#placement;
    const { call, ret } = this.#problem;
    const { coveredBefore, writesHead: head } = placement;
    const { next } = placement.calls;
    const firstChoice = this.#choices.length;
    const atDeadline = placement.returns.next[placement.end] as number;
    const deadline = ret[atDeadline] as number;
    // The state after the step at the deadline if that step is a write that no step sees, and -1 otherwise.
    let unseenState = -1;

    for (let i = next[head] as number; i !== head && (call[i] as number) < deadline; i = next[i] as number) {
      const isCovered = (call[i] as number) < coveredBefore;
      const isAdmitted = this.#symmetry.admitMandatory(i, isCovered);
      if (!isAdmitted) continue;
      const state = apply(this.#problem, i, placement.state);
      if (state < 0) continue;

      // A covered write at the deadline is about to be placed without effect, so this is its last chance to have one.
      const isLastChance = i === atDeadline && isCovered;
      if (this.#shouldTry(i, state, isLastChance)) {
        this.#choose(i, state);
      } else if (i === atDeadline) {
        unseenState = state;
      }
    }
    this.#sortByReturn(firstChoice);

    // The last resort is to place the write at the deadline unseen: without effect if it is covered.
    if (this.#isPutOrAppend(atDeadline) && (call[atDeadline] as number) < coveredBefore) {
      this.#choose(~atDeadline, placement.state);
    } else if (unseenState >= 0) {
      this.#choose(atDeadline, unseenState);
    }
  }

  /** Rule 6 for a mandatory step, which leads to `state`. */
  #shouldTry(i: number, state: number, isLastChance: boolean): boolean {
    if (this.#lazyWrites === null || !this.#isPutOrAppend(i)) return true;
    return isLastChance ? this.#lazyWrites.mayEverBeSeen(i, state) : this.#lazyWrites.isWorthwhile(i, state);
  }

  #isPutOrAppend(i: number): boolean {
    const kind = this.#problem.kind[i];
    return kind === WRITE || kind === APPEND;
  }

  #sortByReturn(firstChoice: number): void {
    const { ret } = this.#problem;
    const choices = this.#choices;
    for (let end = firstChoice + 1; end < choices.length; end++) {
      for (let i = end; i > firstChoice; i--) {
        if ((ret[choices[i - 1] as number] as number) <= (ret[choices[i] as number] as number)) break;
        this.#exchange(choices, i - 1, i);
        this.#exchange(this.#choiceStates, i - 1, i);
      }
    }
  }

  /** Adds as choices the enabled steps that never return, if placing them can help. */
  #chooseOptional(): void {
    const { call } = this.#problem;
    const { calls, optionalHead: head } = this.#placement;
    const { next } = calls;
    const deadline = this.#placement.deadline();
    for (let i = next[head] as number; i !== head && (call[i] as number) < deadline; i = next[i] as number) {
      const isAdmitted = this.#symmetry.admitOptional(i);
      if (isAdmitted) this.#chooseIfUseful(i);
    }
  }

  /** Adds an optional or free step as a choice, if it is legal and can make a difference to another step. */
  #chooseIfUseful(i: number): void {
    const state = apply(this.#problem, i, this.#placement.state);
    if (state < 0) return;
    // A put of the value that is there already may still be needed, to cover what came in between.
    if (state === this.#placement.state && this.#problem.kind[i] !== WRITE) return;
    if (this.#lazyWrites === null || this.#lazyWrites.isWorthwhile(i, state)) this.#choose(i, state);
  }
}
