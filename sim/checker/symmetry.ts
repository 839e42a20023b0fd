// Pruning rule 3 of the linearizability search (search.ts). Steps of one class have the same effect and outcome, as two
// puts of the same value do. If one of them is called first and returns no later than the other, the two can be swapped
// in any valid order, so the search need only try the first.

import type { Problem } from "./model.js";

/**
 * Filters the steps that the search may place next in one configuration. A scan goes through them in this order:
 * `beginScan`, then `admitMandatory` for each mandatory step, then `admitOptional` for each optional step. Both groups
 * must come in call order.
 */
export class Symmetry {
  readonly #problem: Problem;
  /** The number of the current scan. The arrays below are never cleared: an entry of an earlier scan is stale. */
  #scan = 0;

  // These arrays are indexed by class.
  /** The last scan that met a mandatory step of the class. */
  readonly #mandatoryScan: Int32Array;
  /** The earliest call among the class's mandatory steps in that scan. */
  readonly #firstCall: Int32Array;
  /** The return of the last mandatory step that was admitted in that scan, and 1 if that step was covered. */
  readonly #admittedReturn: Int32Array;
  readonly #admittedCovered: Uint8Array;
  /** The last scan that met an optional step of the class. */
  readonly #optionalScan: Int32Array;

  constructor(problem: Problem) {
    this.#problem = problem;
    this.#mandatoryScan = new Int32Array(problem.classes);
    this.#firstCall = new Int32Array(problem.classes);
    this.#admittedReturn = new Int32Array(problem.classes);
    this.#admittedCovered = new Uint8Array(problem.classes);
    this.#optionalScan = new Int32Array(problem.classes);
  }

  beginScan(): void {
    this.#scan++;
  }

  /**
   * Notes a mandatory step, and returns false if an earlier one of its class returns no later. A covered step is never
   * compared with an uncovered one, because only the covered one may be placed without effect.
   */
  admitMandatory(i: number, isCovered: boolean): boolean {
    const { call, classOf, ret } = this.#problem;
    const id = classOf[i] as number;
    const covered = isCovered ? 1 : 0;
    if (this.#mandatoryScan[id] !== this.#scan) {
      this.#mandatoryScan[id] = this.#scan;
      this.#firstCall[id] = call[i] as number;
    } else if (this.#admittedCovered[id] === covered && (this.#admittedReturn[id] as number) <= (ret[i] as number)) {
      return false;
    }
    this.#admittedCovered[id] = covered;
    this.#admittedReturn[id] = ret[i] as number;
    return true;
  }

  /** Notes an optional step, and returns false if any step of its class in this scan was called before it. */
  admitOptional(i: number): boolean {
    const { call, classOf } = this.#problem;
    const id = classOf[i] as number;
    if (this.#optionalScan[id] === this.#scan) return false;
    this.#optionalScan[id] = this.#scan;

    if (this.#mandatoryScan[id] !== this.#scan) return true;
    return (call[i] as number) < (this.#firstCall[id] as number);
  }
}
