// Pruning rule 4 of the linearizability search (search.ts, which defines the terms). An observer is a step that needs
// the key to have a certain value or version. It is hopeless if the key's state cannot grow into what it needs, and no
// write that leads there can be placed before it returns. The search abandons a configuration with such an observer.
//
// For example, a read of "ab" is still possible while the key holds "a", if the history has appends. While the key
// holds "c", the read needs an unplaced put of "a" or "ab", or a delete, that is called before the read returns.

import type { LinkedLists } from "./lists.js";
import { canBecome, READ_VERSION, type Problem } from "./model.js";
import type { Placement } from "./placement.js";
import { ABSENT } from "./values.js";

/** What an observer is checked for. */
type Need = "value" | "version";

export class LookAhead {
  /** The latest position so far at which a configuration had its deadline, or a hopeless observer its return. */
  stuckAt = -1;
  readonly #problem: Problem;
  readonly #placement: Placement;

  constructor(problem: Problem, placement: Placement) {
    this.#problem = problem;
    this.#placement = placement;
  }

  /** Whether the next observers are all still possible in the current configuration. */
  isHopeful(): boolean {
    const placement = this.#placement;
    if (!this.#areHopeful(placement.versionObservers, "version")) return false;
    if (!this.#areHopeful(placement.valueObservers, "value")) return false;
    this.stuckAt = Math.max(this.stuckAt, placement.deadline());
    return true;
  }

  /** Checks a list of observers in return order: the first, and those after it as long as they are enabled. */
  #areHopeful({ next }: LinkedLists, need: Need): boolean {
    const { call, ret } = this.#problem;
    const { end } = this.#placement;
    const deadline = this.#placement.deadline();
    const first = next[end] as number;
    for (let i = first; i !== end; i = next[i] as number) {
      if (i !== first && (call[i] as number) >= deadline) break;
      const isPossible = need === "version" ? this.#mayGetVersion(i) : this.#mayGetValue(i);
      if (isPossible) continue;
      this.stuckAt = Math.max(this.stuckAt, ret[i] as number);
      return false;
    }
    return true;
  }

  #mayGetValue(observer: number): boolean {
    const { expected, states } = this.#problem;
    const value = states.valueOf(this.#placement.state);
    return canBecome(this.#problem, value, expected[observer] as number) || this.#mayBeSupplied(observer, "value");
  }

  #mayGetVersion(observer: number): boolean {
    const { expected, kind, newVersion, states, version } = this.#problem;
    const value = states.valueOf(this.#placement.state);
    const leastVersion = states.versionOf(this.#placement.state);
    const needed = version[observer] as number;

    // Version 0 means that the observer needs the key to be absent.
    if (needed === 0) {
      // If the observer is a conditional put that created the key, the version that it reported must still be unused.
      const createdVersion = newVersion[observer] as number;
      if (createdVersion !== 0 && createdVersion <= leastVersion) return false;
      return value === ABSENT || this.#mayBeSupplied(observer, "version");
    }

    // Versions only grow and are never reused, so a higher one may still come, and a lower one cannot.
    if (needed !== leastVersion) return needed > leastVersion;

    // The key is at the observer's version, so it must exist, and hold the value that the observer read, if any.
    return value !== ABSENT && (kind[observer] !== READ_VERSION || value === expected[observer]);
  }

  /** Whether another unplaced step may overwrite the key in time, with a value that suits the observer. */
  #mayBeSupplied(observer: number, need: Need): boolean {
    const { call, ret, size, total } = this.#problem;
    const { calls, optionalHead, writesHead } = this.#placement;
    const { next } = calls;
    const limit = ret[observer] as number;
    for (const head of [writesHead, optionalHead]) {
      for (let i = next[head] as number; i !== head && (call[i] as number) < limit; i = next[i] as number) {
        if (i !== observer && this.#supplies(i, observer, need)) return true;
      }
    }
    for (let free = size; free < total; free++) if (this.#supplies(free, observer, need)) return true;
    return false;
  }

  /** Whether step `i` overwrites the key with a value that suits the observer. Of versions, only 0 can be supplied. */
  #supplies(i: number, observer: number, need: Need): boolean {
    const written = this.#problem.written[i] as number;
    if (need === "version") return written === ABSENT;
    const overwrites = written >= 0;
    return overwrites && canBecome(this.#problem, written, this.#problem.expected[observer] as number);
  }
}
