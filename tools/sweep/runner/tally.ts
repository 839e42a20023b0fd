// Adds up the outcomes of many simulated runs.

import { FAULT_KINDS, MARKS, type FaultKind, type Outcome } from "../index.js";

export interface Reached {
  /** The number of runs in which the fault or mark occurred. */
  readonly seeds: number;
  /** The total number of occurrences. */
  readonly times: number;
}

/** The totals of a sweep. */
export class Tally {
  seeds = 0;
  simulatedMs = 0;
  operations = 0;
  unanswered = 0;
  events = 0;
  readonly failures: Outcome[] = [];
  /** The rare states that the engine can reach, in words. */
  readonly marks: Readonly<Record<string, string>>;
  readonly #faultKinds: readonly FaultKind[];
  readonly #coverage = new Map<string, { seeds: number; times: number }>();

  /** `faultKinds` are those that the plans can have. */
  constructor(marks: Readonly<Record<string, string>> = MARKS, faultKinds = FAULT_KINDS) {
    this.#faultKinds = faultKinds;
    this.marks = marks;
  }

  add(outcome: Outcome): void {
    this.seeds++;
    this.simulatedMs += outcome.simulatedMs;
    this.operations += outcome.operations;
    this.unanswered += outcome.unanswered;
    this.events += outcome.events;
    if (!outcome.ok) this.failures.push(outcome);
    for (const [name, times] of Object.entries(outcome.coverage)) {
      const known = this.#coverage.get(name);
      if (known === undefined) {
        this.#coverage.set(name, { seeds: 1, times });
      } else {
        known.seeds++;
        known.times += times;
      }
    }
  }

  reached(name: string): Reached {
    return this.#coverage.get(name) ?? { seeds: 0, times: 0 };
  }

  /** The fault classes, with a separate one for each crash hook. */
  get faults(): readonly string[] {
    const hooks = [...this.#coverage.keys()].filter((name) => name.startsWith("fault.hook.")).sort();
    return [...this.#faultKinds.filter((kind) => kind !== "hook").map((kind) => `fault.${kind}`), ...hooks];
  }

  get neverReached(): readonly string[] {
    return [...this.faults, ...Object.keys(this.marks)].filter((name) => this.reached(name).seeds === 0);
  }

  toJson(): Record<string, unknown> {
    const names = [...this.faults, ...Object.keys(this.marks)];
    return {
      seeds: this.seeds,
      simulatedSeconds: Math.round(this.simulatedMs / 1000),
      operations: this.operations,
      unanswered: this.unanswered,
      events: this.events,
      failures: this.failures.map(({ seed, violation, hash }) => ({ seed, ...violation, hash })),
      coverage: Object.fromEntries(names.map((name) => [name, this.reached(name)])),
      neverReached: this.neverReached,
    };
  }
}
