// Pruning rules 6 and 7 of the linearizability search (search.ts, which defines the terms). They keep the search from
// trying every order of the puts and appends that no step sees. They apply only to a history without versions, because
// a version counts every write. So in this file a state is simply a value.
//
// Take concurrent put(1) and put(2), and a read of 2. The search places put(2), because the read can see it, and then
// the read. put(1) is left over, but it may as well have happened right before put(2), which hid it:
//
//     placed by the search:   put(2)  read 2  put(1), without effect
//     the order it proves:    put(1)  put(2)  read 2
//
// So placing a put "covers" all puts and appends that are enabled at that moment. When a covered write reaches the
// deadline, it may be placed without effect. An uncovered write takes effect where it is placed, even if it is unseen.

import { apply, canBecome, DIFFERS, REMOVE, SWAP, WRITE, type Problem } from "./model.js";
import { NEVER } from "./operations.js";
import type { Placement } from "./placement.js";
import { findReaders, type Readers } from "./readers.js";
import { ABSENT } from "./values.js";

/** The steps that count in a look for one that needs a value and then changes it. */
type Changers = "swaps" | "swaps and removals";

export class LazyWrites {
  readonly #problem: Problem;
  readonly #placement: Placement;
  /** For each put, how late its value can be read. It is undefined if rule 7 does not apply, because of appends. */
  readonly #readers: Readers | undefined;
  /** Whether any step both observes and changes the state: a swap or a removal. */
  readonly #hasChangers: boolean;
  /**
   * Whether a removal covers writes, as a put does. This is false if a mandatory write deletes the key: right before a
   * removal, that write would leave nothing to remove.
   */
  readonly #removalsCover: boolean;

  constructor(problem: Problem, placement: Placement) {
    const { kind, ret, written } = problem;
    this.#problem = problem;
    this.#placement = placement;
    this.#readers = problem.appends ? undefined : findReaders(problem);
    this.#hasChangers = kind.some((each) => each === SWAP || each === REMOVE);
    const hasDeletingWrite = written.some((value, i) => value === ABSENT && kind[i] === WRITE && ret[i] !== NEVER);
    this.#removalsCover = !hasDeletingWrite;
  }

  /** Whether placing step `i` covers the enabled writes. */
  covers(i: number): boolean {
    const kind = this.#problem.kind[i];
    return kind === WRITE || (kind === REMOVE && this.#removalsCover);
  }

  /**
   * Rule 7, applied right after a step that covers. A covered put can stand before that step together with its readers,
   * if they were all called in time too. In any valid order, they can move there with it. This places all such groups.
   */
  placePutsWithReaders(): void {
    if (this.#readers === undefined) return;
    const { horizon, last: lastReadCall } = this.#readers;
    const { call, kind, written } = this.#problem;
    const { calls, coveredBefore, writesHead: head } = this.#placement;
    const { next } = calls;
    for (let i = next[head] as number; i !== head && (call[i] as number) < coveredBefore; i = next[i] as number) {
      if (kind[i] !== WRITE || (lastReadCall[i] as number) >= coveredBefore) continue;

      // A swap or a removal might need the put's value too. Any such step is called before the put's horizon.
      const value = written[i] as number;
      if (this.#mayChange(value, horizon[i] as number, i, "swaps and removals")) continue;

      this.#placement.take(i);
      this.#placeCoveredReadsOf(value);
    }
  }

  #placeCoveredReadsOf(state: number): void {
    const { call } = this.#problem;
    const { calls, coveredBefore, readsHead: head } = this.#placement;
    const { next } = calls;
    for (let i = next[head] as number; i !== head && (call[i] as number) < coveredBefore; i = next[i] as number) {
      if (apply(this.#problem, i, state) >= 0) this.#placement.take(i);
    }
  }

  /**
   * Rule 6: whether there is a reason to place `write`, which leads to `state`, now. Without appends, an observer must
   * directly follow the write, so only enabled observers count. For a later observer the write can wait.
   */
  isWorthwhile(write: number, state: number): boolean {
    if (this.#problem.appends) return this.mayEverBeSeen(write, state);
    const { call } = this.#problem;
    const { calls, readsHead: head } = this.#placement;
    const { next } = calls;
    const deadline = this.#placement.deadline();
    for (let i = next[head] as number; i !== head && (call[i] as number) < deadline; i = next[i] as number) {
      if (apply(this.#problem, i, state) >= 0) return true;
    }
    return this.#mayChange(state, deadline, write, this.#changersThatNeedWrite());
  }

  /** Whether any unplaced observer, enabled or not, may see `state`, the result of `write`, perhaps after appends. */
  mayEverBeSeen(write: number, state: number): boolean {
    const problem = this.#problem;
    const { call, expected, kind } = problem;
    const { calls, end, readsHead: head, valueObservers } = this.#placement;
    const horizon = this.#horizon(write, state);

    // The observer that returns first is a likely match, so try it before walking the lists.
    const first = valueObservers.next[end] as number;
    const isFirstInTime = first !== end && (call[first] as number) < horizon;
    if (isFirstInTime && canBecome(problem, state, expected[first] as number)) return true;

    const { next } = calls;
    for (let i = next[head] as number; i !== head && (call[i] as number) < horizon; i = next[i] as number) {
      if (kind[i] === DIFFERS || canBecome(problem, state, expected[i] as number)) return true;
    }
    return this.#mayChange(state, horizon, write, this.#changersThatNeedWrite());
  }

  /**
   * Returns the write's horizon: the position before which every observer of its result is called, because by then the
   * result has certainly been overwritten.
   */
  #horizon(write: number, state: number): number {
    const placement = this.#placement;
    const { call, expected, kind, ret } = this.#problem;
    const { end } = placement;

    // If the next observer saw a value that `state` cannot grow into, the key is overwritten before that one returns.
    const first = placement.valueObservers.next[end] as number;
    const contradictsNextObserver = first !== end && !canBecome(this.#problem, state, expected[first] as number);
    const limit = contradictsNextObserver ? (ret[first] as number) : NEVER;

    // `resets` lists the mandatory steps that overwrite the key, in return order. The first to return sets the horizon.
    // A put does not count if it is covered once `write` is placed, because it may then be placed without effect.
    const coveredBefore = this.covers(write) ? placement.deadline() : placement.coveredBefore;
    const { next } = placement.resets;
    for (let i = next[end] as number; i !== end && (ret[i] as number) < limit; i = next[i] as number) {
      const isCoveredPut = kind[i] === WRITE && (call[i] as number) < coveredBefore;
      if (i !== write && !isCoveredPut) return ret[i] as number;
    }
    return limit;
  }

  /**
   * Returns the steps that are a reason to place a write now. A removal is no reason if the key exists anyway and the
   * removal will cover the write.
   */
  #changersThatNeedWrite(): Changers {
    const keyExists = this.#placement.state !== ABSENT;
    return keyExists && this.#removalsCover ? "swaps" : "swaps and removals";
  }

  /** Whether one of the unplaced `changers`, other than `write` and called before `limit`, may succeed on `value`. */
  #mayChange(value: number, limit: number, write: number, changers: Changers): boolean {
    if (!this.#hasChangers) return false;
    const { call, size, total } = this.#problem;
    const { calls, optionalHead, writesHead } = this.#placement;
    const { next } = calls;
    for (const head of [writesHead, optionalHead]) {
      for (let i = next[head] as number; i !== head && (call[i] as number) < limit; i = next[i] as number) {
        if (i !== write && this.#maySucceed(i, value, changers)) return true;
      }
    }
    for (let free = size; free < total; free++) {
      if (free !== write && this.#maySucceed(free, value, changers)) return true;
    }
    return false;
  }

  /** Whether step `i` is one of the `changers`, and may succeed on `value`, perhaps after appends. */
  #maySucceed(i: number, value: number, changers: Changers): boolean {
    const { appends, expected, kind } = this.#problem;
    if (kind[i] === SWAP) return canBecome(this.#problem, value, expected[i] as number);
    if (kind[i] !== REMOVE || changers === "swaps") return false;
    // A removal needs the key to exist. Even if it is absent now, an append may create it first.
    return appends || value !== ABSENT;
  }
}
