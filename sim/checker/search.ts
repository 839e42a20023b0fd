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
 *    put of the key's current value does not qualify, because it separates what comes before it from what follows.
 *    There is one exception. If a key was created after deletes, its version is "open": only a lower bound is known. A
 *    read that reports the exact version changes the state, so it is a choice, like a write.
 * 2. Steps that never return are optional: the search ends when all others are placed. If two configurations differ
 *    only in their placed optional steps, the one with fewer dominates: it can do all that the other can.
 * 3. Symmetry: of two steps of one class (same effect, same outcome), the one called and returned first goes first,
 *    because they can be swapped in any valid order.
 * 4. Look-ahead: enabled observers, and the one that must return first, have to remain possible: see #isHopeful.
 * 5. All values that no step observes count as one value: see ValueTree.
 * 6. Puts and appends are lazy: the search places one only if an unplaced step can observe its result, or if it is at
 *    the deadline. So it never tries the permutations of writes that no step sees. This rule is off if steps report
 *    versions, because a version counts every write.
 *
 *    Take concurrent put(1) and put(2), and a read of 2. The search places put(2) and the read. put(1) is "unseen":
 *    nothing observes the key between it and the next put, so it may as well stand right before put(2).
 *
 *    A placed put therefore "covers" all puts and appends called before the current deadline. When a covered write
 *    reaches the deadline, it may be placed without effect, as if it had come right before the covering put. An
 *    uncovered write takes effect where it is placed, even if it is unseen.
 * 7. A put together with all its readers can stand before a later put in the same way: see #placePutsWithReaders.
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
  /** The current configuration, with linked lists of the unplaced steps. The methods call it `at`. */
  readonly #placement: Placement;
  /** Whether pruning 6 applies. */
  readonly #hasLazyWrites: boolean;
  /** For each put, how late its value can be read. It is undefined if pruning 7 does not apply. */
  readonly #readers: Readers | undefined;
  /** Whether any step both observes and changes the state: a swap or a removal. */
  readonly #hasSwaps: boolean;
  /**
   * Whether a removal covers writes, as a put does. A removal needs the key to exist, so this is false if a mandatory
   * write deletes the key.
   */
  readonly #removalsCover: boolean;

  // The stack of untried choices of all configurations on the current path, with the states that they lead to. A choice
  // is a step, or ~i for a covered step i that is placed without effect.
  readonly #choices: number[] = [];
  readonly #choiceStates: number[] = [];
  // For each configuration on the current path: where its choices begin, and what to restore when they are exhausted.
  readonly #firstChoice: number[] = [];
  readonly #oldLength: number[] = [];
  readonly #oldState: number[] = [];
  readonly #oldCovered: number[] = [];

  // For pruning 3. A scan is one pass over the enabled writes of a configuration. The arrays are indexed by class. They
  // are never cleared, because a stamp from an earlier scan marks a class's entries as stale.
  /** The number of the current scan. It grows by 2, because each scan has two stamps. */
  #scan = 0;
  /** The stamp of the class's last mandatory step: its scan's number if the step was covered, and 1 more if not. */
  readonly #classStamp: Int32Array;
  /** The earliest return among the class's steps with that stamp. */
  readonly #classReturn: Int32Array;
  /** The earliest call among the class's mandatory steps in that scan. */
  readonly #classCall: Int32Array;
  /** The last scan that met an optional step of the class. */
  readonly #classOptionalScan: Int32Array;

  constructor(problem: Problem, random: Random) {
    this.#problem = problem;
    this.#placement = new Placement(problem, random);
    this.#hasLazyWrites = !problem.states.versioned;
    this.#readers = this.#hasLazyWrites && !problem.appends ? findReaders(problem) : undefined;
    this.#hasSwaps = problem.kind.some((kind) => kind === SWAP || kind === REMOVE);

    const hasDeletingWrite = problem.result.some(
      (value, i) => value === ABSENT && problem.kind[i] === WRITE && problem.ret[i] !== NEVER,
    );
    this.#removalsCover = !hasDeletingWrite;

    this.#classStamp = new Int32Array(problem.classes);
    this.#classReturn = new Int32Array(problem.classes);
    this.#classCall = new Int32Array(problem.classes);
    this.#classOptionalScan = new Int32Array(problem.classes);
  }

  /** Searches until decided, until `budget` nodes are spent, or until `isExpired` says so. Call once. */
  run(budget: number, isExpired?: () => boolean): Verdict {
    const at = this.#placement;
    this.#placePureSteps();
    if (at.isComplete()) return "linearizable";
    if (!this.#isHopeful()) return "not-linearizable";

    this.#pushFrame(at.trail.length, at.state, at.covered);
    while (this.#firstChoice.length > 0) {
      if (this.#choices.length === this.#firstChoice.at(-1)) {
        this.#popFrame();
        continue;
      }
      if (++this.nodes > budget) return "unknown";
      if (isExpired && (this.nodes & (NODES_PER_CLOCK_READ - 1)) === 0 && isExpired()) return "unknown";

      const length = at.trail.length;
      const { state, covered } = at;
      this.#place(this.#choices.pop() as number, this.#choiceStates.pop() as number);
      if (at.isComplete()) return "linearizable";
      if (this.#isHopeful() && at.remember()) {
        this.#pushFrame(length, state, covered);
      } else {
        at.undo(length, state, covered);
      }
    }
    return "not-linearizable";
  }

  /** Places a choice, which leads to `state`, and then all steps that need no choice. */
  #place(choice: number, state: number): void {
    const at = this.#placement;
    const i = choice < 0 ? ~choice : choice;
    const covers = choice >= 0 && this.#hasLazyWrites && this.#covers(this.#problem.kind[i] as number);
    if (covers) at.covered = at.deadline();
    // A free step stays available, so it is not marked as placed.
    if (i < this.#problem.size) at.take(i);
    at.state = state;
    if (covers && this.#readers) this.#placePutsWithReaders(this.#readers);
    this.#placePureSteps();
  }

  /** Whether placing a step of this kind covers the earlier writes (pruning 6). */
  #covers(kind: number): boolean {
    return kind === WRITE || (kind === REMOVE && this.#removalsCover);
  }

  /** Pruning 1: places the pure steps that are legal now. */
  #placePureSteps(): void {
    const at = this.#placement;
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
  #placePutsWithReaders(readers: Readers): void {
    const at = this.#placement;
    const { call, kind, result } = this.#problem;
    const { next } = at.calls;
    const { covered } = at;
    for (let i = next[at.writes] as number; i !== at.writes && (call[i] as number) < covered; i = next[i] as number) {
      if (kind[i] !== WRITE || (readers.last[i] as number) >= covered) continue;

      // All reads of this put are covered, but a swap or a removal might need its value too. Any such step is called
      // before the put's horizon, by which the value has certainly been overwritten.
      const value = result[i] as number;
      if (this.#hasSwaps && this.#maySwap(value, readers.horizon[i] as number, i, /* includeRemovals */ true)) continue;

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
    // With versions, `observers` lists the steps that need a version, and `seers` those that need a value. Without
    // versions, `observers` lists the steps that need a value, and `seers` is empty.
    const { observers, seers } = this.#placement;
    if (!this.#areHopeful(observers, /* byVersion */ !this.#hasLazyWrites) || !this.#areHopeful(seers, false)) {
      return false;
    }

    this.stuckAt = Math.max(this.stuckAt, this.#placement.deadline());
    return true;
  }

  /** Checks a list of observers in return order: the first, and those after it as long as they are enabled. */
  #areHopeful({ next }: LinkedLists, byVersion: boolean): boolean {
    const at = this.#placement;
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

  /** Whether `state` is what the observer needs, or can still grow into it by appends or by rising versions. */
  #canLeadTo(state: number, observer: number, byVersion: boolean): boolean {
    const { expected, kind, states, version } = this.#problem;
    if (!byVersion) return this.#canBecome(states.valueOf(state), expected[observer] as number);

    const isAbsent = states.valueOf(state) === ABSENT;
    const leastVersion = states.versionOf(state);
    // An observer of version 0 needs the key to be absent.
    if (version[observer] === 0) return isAbsent && this.#canStillCreate(observer);

    // Versions only grow, so a higher one may still come, and a lower one cannot.
    const distance = (version[observer] as number) - leastVersion;
    if (distance !== 0) return distance > 0;

    // The key is at the observer's version, so it must exist, and hold the value that the observer read, if any.
    return !isAbsent && (kind[observer] !== READ_VERSION || states.valueOf(state) === expected[observer]);
  }

  #canBecome(from: number, to: number): boolean {
    return this.#problem.appends ? this.#problem.states.values.canBecome(from, to) : from === to;
  }

  /**
   * Whether another unplaced step may, in time, reset the key to a state from which the observer's result is reachable.
   */
  #maySupply(observer: number, byVersion: boolean): boolean {
    const at = this.#placement;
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
    // `problem.next` has the version that a conditional put reported after its write, and 0 for all other steps.
    const newVersion = this.#problem.next[observer] as number;
    return newVersion === 0 || newVersion > this.#problem.states.versionOf(this.#placement.state);
  }

  /** Whether step `i` overwrites the key with a value that suits the observer. Reads and appends have the result -1. */
  #supplies(i: number, observer: number, byVersion: boolean): boolean {
    const result = this.#problem.result[i] as number;
    if (byVersion) return result === ABSENT;
    return result >= 0 && this.#canBecome(result, this.#problem.expected[observer] as number);
  }

  /** Pushes the choices of this configuration. The arguments are what to restore after the last choice. */
  #pushFrame(length: number, state: number, covered: number): void {
    this.#oldLength.push(length);
    this.#oldState.push(state);
    this.#oldCovered.push(covered);
    const firstChoice = this.#choices.length;
    this.#firstChoice.push(firstChoice);

    // Most promising first: observed steps that return soon, then the step at the deadline, then optional steps.
    if (!this.#hasLazyWrites && this.#problem.states.isOpen(this.#placement.state)) this.#chooseVersions();
    this.#chooseWrites();
    this.#chooseOptional();
    for (let i = this.#problem.size; i < this.#problem.total; i++) this.#chooseIfUseful(i);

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
      this.#oldCovered.pop() as number,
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

  #isLazy(i: number): boolean {
    const kind = this.#problem.kind[i];
    return this.#hasLazyWrites && (kind === WRITE || kind === APPEND);
  }

  /**
   * Adds a choice for each exact version that an enabled read reports, while only a lower bound is known. Pruning 1
   * then places the other reads of the same version.
   */
  #chooseVersions(): void {
    const at = this.#placement;
    const { call } = this.#problem;
    const { next } = at.calls;
    const deadline = at.deadline();
    const firstChoice = this.#choices.length;
    for (let i = next[at.reads] as number; i !== at.reads && (call[i] as number) < deadline; i = next[i] as number) {
      const state = apply(this.#problem, i, at.state);
      if (state >= 0 && !this.#choiceStates.includes(state, firstChoice)) this.#choose(i, state);
    }
  }

  /** Adds as choices the enabled mandatory steps: the observed ones in return order, then the one at the deadline. */
  #chooseWrites(): void {
    const at = this.#placement;
    const { call, ret, classOf } = this.#problem;
    const { next } = at.calls;
    const firstChoice = this.#choices.length;
    const atDeadline = at.returns.next[at.end] as number;
    const deadline = ret[atDeadline] as number;
    const isCovered = this.#isLazy(atDeadline) && (call[atDeadline] as number) < at.covered;
    // The state after the step at the deadline if that step is an unseen write, and -1 otherwise.
    let unseenState = -1;

    this.#scan += 2;
    for (let i = next[at.writes] as number; i !== at.writes && (call[i] as number) < deadline; i = next[i] as number) {
      // Pruning 3: skip the step if an earlier one of its class returns no later. An uncovered step must take effect
      // where it is placed, and a covered one need not. So they get different stamps, and are never compared.
      const stamp = (call[i] as number) < at.covered ? this.#scan : this.#scan + 1;
      const id = classOf[i] as number;
      const isFirstOfClass = (this.#classStamp[id] as number) < this.#scan;
      if (isFirstOfClass) this.#classCall[id] = call[i] as number;
      if (this.#classStamp[id] === stamp && (this.#classReturn[id] as number) <= (ret[i] as number)) continue;
      this.#classStamp[id] = stamp;
      this.#classReturn[id] = ret[i] as number;

      const state = apply(this.#problem, i, at.state);
      if (state < 0) continue;
      if (!this.#isLazy(i) || this.#isWorthwhile(i, state, i === atDeadline && isCovered)) {
        this.#choose(i, state);
      } else if (i === atDeadline) {
        unseenState = state;
      }
    }
    this.#sortByReturn(firstChoice);

    // The last resort is to place the write at the deadline unseen: without effect if it is covered.
    if (isCovered) {
      this.#choose(~atDeadline, at.state);
    } else if (unseenState >= 0) {
      this.#choose(atDeadline, unseenState);
    }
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
    const at = this.#placement;
    const { call, classOf } = this.#problem;
    const { next } = at.calls;
    const deadline = at.deadline();
    for (let i = next[at.optional] as number; i !== at.optional; i = next[i] as number) {
      if ((call[i] as number) >= deadline) break;

      // Pruning 3: only the first optional step of a class is a candidate.
      const id = classOf[i] as number;
      if (this.#classOptionalScan[id] === this.#scan) continue;
      this.#classOptionalScan[id] = this.#scan;

      // The candidate also gives way to an enabled mandatory step of its class that was called before it.
      const hasMandatoryTwin = (this.#classStamp[id] as number) >= this.#scan;
      if (!hasMandatoryTwin || (this.#classCall[id] as number) > (call[i] as number)) this.#chooseIfUseful(i);
    }
  }

  /** Adds an optional or free step as a choice, if it is legal and can make a difference to another step. */
  #chooseIfUseful(i: number): void {
    const state = apply(this.#problem, i, this.#placement.state);
    // A put of the value that is there already may still be needed, to cover what came in between.
    if (state < 0 || (state === this.#placement.state && this.#problem.kind[i] !== WRITE)) return;
    if (!this.#hasLazyWrites || this.#isWorthwhile(i, state, false)) this.#choose(i, state);
  }

  /**
   * Pruning 6: whether an unplaced observer may see `state`, the result of `write`, before the next put.
   *
   * Without appends, the observer must directly follow the write, so only enabled observers count. For a later observer
   * the write can wait, unless it is at the deadline and this is its last chance.
   */
  #isWorthwhile(write: number, state: number, isLastChance: boolean): boolean {
    if (this.#problem.appends || isLastChance) return this.#mayBeSeen(write, state);
    const at = this.#placement;
    const { call } = this.#problem;
    const { next } = at.calls;
    const deadline = at.deadline();
    for (let i = next[at.reads] as number; i !== at.reads && (call[i] as number) < deadline; i = next[i] as number) {
      if (apply(this.#problem, i, state) >= 0) return true;
    }
    return this.#hasSwaps && this.#maySwap(state, deadline, write, this.#mayRemovalNeedWrite());
  }

  /**
   * Whether an unplaced swap or removal, other than `write` and called before `limit`, may apply to what `value`
   * becomes.
   */
  #maySwap(value: number, limit: number, write: number, includeRemovals: boolean): boolean {
    const at = this.#placement;
    const { call, size, total } = this.#problem;
    const { next } = at.calls;
    for (const list of [at.writes, at.optional]) {
      for (let i = next[list] as number; i !== list && (call[i] as number) < limit; i = next[i] as number) {
        if (i !== write && this.#swapsFrom(i, value, includeRemovals)) return true;
      }
    }
    for (let i = size; i < total; i++) if (i !== write && this.#swapsFrom(i, value, includeRemovals)) return true;
    return false;
  }

  /** Whether step `i` is a swap or a removal that may succeed on `value`, perhaps after appends. */
  #swapsFrom(i: number, value: number, includeRemovals: boolean): boolean {
    const { appends, expected, kind } = this.#problem;
    // A removal needs the key to exist. Even if it is absent now, an append may create it first.
    if (kind[i] === REMOVE) return includeRemovals && (appends || value !== ABSENT);
    return kind[i] === SWAP && this.#canBecome(value, expected[i] as number);
  }

  /**
   * Whether a removal is a reason to place a write now. It is not if the key exists anyway and removals cover writes,
   * because the write can then stand unseen before the removal.
   */
  #mayRemovalNeedWrite(): boolean {
    return !this.#removalsCover || this.#placement.state === ABSENT;
  }

  /**
   * The variant of #isWorthwhile that looks beyond the enabled steps: the write's result counts if it can still grow
   * into an observed value.
   */
  #mayBeSeen(write: number, state: number): boolean {
    const at = this.#placement;
    const { call, expected, kind } = this.#problem;
    const { next } = at.calls;
    const horizon = this.#horizon(write, state);
    const first = at.observers.next[at.end] as number;
    if (first !== at.end && (call[first] as number) < horizon && this.#canBecome(state, expected[first] as number)) {
      return true;
    }
    for (let i = next[at.reads] as number; i !== at.reads && (call[i] as number) < horizon; i = next[i] as number) {
      if (kind[i] === DIFFERS || this.#canBecome(state, expected[i] as number)) return true;
    }
    return this.#hasSwaps && this.#maySwap(state, horizon, write, this.#mayRemovalNeedWrite());
  }

  /**
   * Returns the position before which every observer of the write's result is called, because by then the result has
   * certainly been overwritten.
   */
  #horizon(write: number, state: number): number {
    const at = this.#placement;
    const { call, expected, kind, ret } = this.#problem;

    // If the next observer saw a value that `state` cannot grow into, the key is overwritten before that one returns.
    const first = at.observers.next[at.end] as number;
    const contradictsNextObserver = first !== at.end && !this.#canBecome(state, expected[first] as number);
    const limit = contradictsNextObserver ? (ret[first] as number) : NEVER;

    // `resets` lists the mandatory steps that overwrite the key, in return order. The first to return sets the horizon.
    // A put does not count if it is covered once `write` is placed, because it may then be placed without effect.
    const covered = this.#covers(kind[write] as number) ? at.deadline() : at.covered;
    const { next } = at.resets;
    for (let i = next[at.end] as number; i !== at.end && (ret[i] as number) < limit; i = next[i] as number) {
      if (i !== write && (kind[i] !== WRITE || (call[i] as number) >= covered)) return ret[i] as number;
    }
    return limit;
  }
}
