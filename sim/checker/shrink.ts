// The last stage of the linearizability checker. Once the search has rejected a key's operations (its steps), this file
// finds the few that contradict each other, so that timeline.ts can show them.

import { bisect, SeededRandom } from "../../runtime/index.js";
import { compile, countsVersions, isPure, PUT_IF, READ, READ_VERSION, REMOVE, SWAP, WRITE } from "./model.js";
import type { Beginning, Step } from "./model.js";
import { NEVER } from "./operations.js";
import { Search } from "./search.js";

/** Maximum number of operations shown in a counterexample, to keep it readable. */
const MOST_SHOWN = 10;
/** The node budgets of one trial and of all trials. When they run out, the best counterexample so far is reported. */
const NODES_PER_TRIAL = 50_000;
const NODES_IN_ALL = 500_000;
/**
 * The node budget for testing one operation alone. A node is one state of the search. In this test every write may
 * happen at any time, so each node tries them all.
 */
const NODES_ALONE = 200;

type InitialValue = Pick<Beginning, "value" | "version">;

interface Anchor {
  readonly step: Step;
  readonly initial: InitialValue;
}

/** A small set of operations that shows why a history is not linearizable. */
export interface Counterexample {
  /** At most ten steps, in call order. */
  readonly steps: readonly Step[];
  /** The step that cannot be linearized. Until it returned, the history was linearizable. */
  readonly culprit: Step;
  /** The step from which the key's value is known; without it the key has its initial value. */
  readonly anchor: Step | undefined;
  /** The number of writes that are left out because they cannot resolve the contradiction, whenever they happen. */
  readonly freed: number;
  /** The number of steps of the contradiction that are omitted for brevity. */
  readonly omitted: number;
}

/**
 * Shrinks the non-linearizable history of one key to a small counterexample.
 *
 * Dropping arbitrary operations would be unsound: any history is wrong without the put that a read depends on. Every
 * change made here is a relaxation, so if the remainder is not linearizable, neither was the whole:
 *
 * - Truncate after a return. Operations in flight at that point get an unknown outcome.
 * - Start at an anchor, a step after which the key's value is known. Steps that returned before it was called are
 *   dropped. Concurrent steps may come after it or not at all.
 * - Drop a step that never changes the state.
 * - Free a write: it may happen at any time, any number of times, or never. A freed write explains whatever it could
 *   have explained, and need not be shown.
 */
export class Shrinker {
  readonly #beginning: Beginning;
  readonly #isExpired: (() => boolean) | undefined;
  #nodesLeft = NODES_IN_ALL;

  /** `beginning` must be the same as in the search that rejected the history. */
  constructor(beginning: Beginning, isExpired: (() => boolean) | undefined) {
    this.#beginning = beginning;
    this.#isExpired = isExpired;
  }

  /** `stuckAt` is the position of a return that no order of the steps gets past. */
  shrink(steps: readonly Step[], stuckAt: number): Counterexample {
    const end = this.#firstImpossibleReturn(steps, stuckAt);
    const prefix = cut(steps, end);
    const culprit = prefix.find((step) => step.ret === end) as Step;

    // The culprit may be wrong by itself, as a read of a value that no step writes is.
    const writes = prefix.filter((step) => step !== culprit && !isPure(step.kind));
    if (this.#isImpossible([culprit], writes, this.#beginning, NODES_ALONE)) {
      return { steps: [culprit], culprit, anchor: undefined, freed: writes.length, omitted: 0 };
    }

    const anchor = this.#latestAnchor(prefix, culprit);
    const { kept, freed } = anchor
      ? this.#reduce(stepsAfter(prefix, anchor.step), culprit, anchor.initial)
      : this.#reduce(prefix, culprit, this.#beginning);

    // The anchor and the culprit are always shown. The latest of the other steps fill the remaining places.
    const essential = anchor ? [anchor.step, culprit] : [culprit];
    const others = kept.filter((step) => step !== culprit);
    const placesLeft = MOST_SHOWN - essential.length;
    const shown = [...essential, ...others.slice(-placesLeft)];
    shown.sort((a, b) => a.call - b.call);
    const omitted = essential.length + others.length - shown.length;
    return { steps: shown, culprit, anchor: anchor?.step, freed, omitted };
  }

  /**
   * Whether the budget or the time is used up. Preparing a trial takes linear time, so the loops over trials check this
   * too.
   */
  #isSpent(): boolean {
    return this.#nodesLeft <= 0 || this.#isExpired?.() === true;
  }

  /**
   * Runs one trial. Returns true only if it proves `steps` not linearizable, even with the help of the `free` writes.
   */
  #isImpossible(
    steps: readonly Step[],
    free: readonly Step[],
    initial: InitialValue,
    nodes = NODES_PER_TRIAL,
  ): boolean {
    if (this.#isSpent()) return false;
    const budget = Math.min(nodes, this.#nodesLeft);
    const search = new Search(compile(steps, free, { ...this.#beginning, ...initial }), new SeededRandom(1));
    const verdict = search.run(budget, this.#isExpired);
    // Setting up a search is charged as one node for every eight steps.
    this.#nodesLeft -= search.nodes + (steps.length >> 3);
    return verdict === "not-linearizable";
  }

  /**
   * Returns the position of the first return at which the history stops being linearizable. The search looks ahead, so
   * `stuckAt` may be later than that. This gallops backwards from `stuckAt`, and then bisects.
   */
  #firstImpossibleReturn(steps: readonly Step[], stuckAt: number): number {
    const returns = steps.flatMap((step) => (step.ret <= stuckAt ? [step.ret] : [])).sort((a, b) => a - b);
    const isImpossible = (i: number): boolean =>
      this.#isImpossible(cut(steps, returns[i] as number), [], this.#beginning);

    let bad = returns.length - 1;
    let good = -1;
    for (let stride = 1; good < bad - 1; stride *= 2) {
      const i = Math.max(good + 1, bad - stride);
      if (!isImpossible(i)) {
        good = i;
        break;
      }
      bad = i;
    }
    // `bisect` returns the first index above `good` that is impossible, which is `bad` if there is no earlier one.
    return returns[bisect(good + 1, bad, isImpossible)] as number;
  }

  /** Finds the latest anchor from which the rest of the history is still not linearizable. */
  #latestAnchor(prefix: readonly Step[], culprit: Step): Anchor | undefined {
    const versioned = prefix.some((step) => countsVersions(step.kind));
    const anchors = prefix.flatMap((step) => {
      const initial = step.ret < culprit.call ? valueAfter(step, versioned) : undefined;
      return initial ? [{ step, initial }] : [];
    });
    anchors.sort((a, b) => b.step.ret - a.step.ret);

    // Try the latest 32 anchors one by one. After those, `i` grows by a quarter each time, because an earlier anchor
    // leaves more steps, which makes its trial more expensive.
    for (let i = 0; i < anchors.length && !this.#isSpent(); i += i < 32 ? 1 : i >> 2) {
      const anchor = anchors[i] as Anchor;
      if (this.#isImpossible(stepsAfter(prefix, anchor.step), [], anchor.initial)) return anchor;
    }
    return undefined;
  }

  /** Delta debugging: drops or frees steps, first in large chunks, then one by one. */
  #reduce(
    steps: readonly Step[],
    culprit: Step,
    initial: InitialValue,
  ): { readonly kept: readonly Step[]; readonly freed: number } {
    let kept = [...steps];
    let free: Step[] = [];
    let chunkSize = kept.length;
    let keptBefore: number;
    // A removal may make an earlier step redundant, so passes over single steps repeat until nothing changes.
    do {
      chunkSize = Math.max(1, chunkSize >> 1);
      keptBefore = kept.length;
      for (let start = 0; start < kept.length;) {
        if (this.#isSpent()) return { kept, freed: free.length };

        const isKept = (step: Step, i: number): boolean => i < start || i >= start + chunkSize || step === culprit;
        const rest = kept.filter(isKept);
        const removed = kept.filter((step, i) => !isKept(step, i));
        const nowFree = [...free, ...removed.filter((step) => !isPure(step.kind))];
        if (removed.length > 0 && this.#isImpossible(rest, nowFree, initial)) {
          kept = rest;
          free = nowFree;
        } else {
          start += chunkSize;
        }
      }
    } while (chunkSize > 1 || kept.length < keptBefore);
    return { kept, freed: free.length };
  }
}

/** The history as it was known when the return at `end` came in. */
export function cut(steps: readonly Step[], end: number): Step[] {
  return steps.flatMap((step) => {
    if (step.call > end) return [];
    if (step.ret <= end) return [step];
    return isPure(step.kind) ? [] : [{ ...step, ret: NEVER }];
  });
}

/**
 * Returns the steps that may be ordered after the anchor. A step that overlaps the anchor may also have come before it.
 * So an overlapping read is dropped, and an overlapping write loses its return, which lets the search leave it out.
 */
function stepsAfter(steps: readonly Step[], anchor: Step): Step[] {
  return steps.flatMap((step) => {
    if (step === anchor || step.ret < anchor.call) return [];
    if (step.call > anchor.ret) return [step];
    return isPure(step.kind) ? [] : [{ ...step, ret: NEVER }];
  });
}

/**
 * Returns the key's state right after a step, or undefined if the step does not determine it.
 *
 * If the history reports versions, the step must determine the version too, unless it leaves the key absent. An absent
 * key gets version 0, which allows any version when the key is created again. That only relaxes the history.
 */
function valueAfter(step: Step, versioned: boolean): InitialValue | undefined {
  if (step.ret === NEVER) return undefined;
  if (step.kind === READ_VERSION) return { value: step.expected, version: step.version };
  if (step.kind === PUT_IF) return { value: step.value, version: step.newVersion };

  let value: string | null;
  if (step.kind === READ) {
    value = step.expected;
  } else if (step.kind === WRITE || step.kind === SWAP || step.kind === REMOVE) {
    value = step.value;
  } else {
    return undefined;
  }
  return versioned && value !== null ? undefined : { value, version: 0 };
}
