// Selects the lab tester's tests for an argument of `kvraft lab`, and knows the order of the course's parts.

import { InvalidArgumentError } from "../../../runtime/index.js";
import { SUITES } from "../suites/index.js";
import type { LabTest, Part, Suite } from "../test.js";

export interface Chosen {
  readonly part: Part;
  readonly tests: readonly LabTest[];
}

/** The suites in the order of the course. */
export const OWN_SUITES: readonly Suite[] = Object.values(SUITES);

/**
 * Returns the tests of a part ("2A"), or those of one part whose name contains a string. @throws InvalidArgumentError
 */
export function chooseTests(what: string): Chosen {
  const wanted = what.toLowerCase();
  const whole = Object.values(SUITES).find(({ part }) => part.toLowerCase() === wanted);
  if (whole) return whole;
  for (const { part, tests } of OWN_SUITES) {
    const exact = tests.filter(({ title }) => title.toLowerCase() === wanted);
    const found = exact.length > 0 ? exact : tests.filter(({ title }) => title.toLowerCase().includes(wanted));
    if (found.length > 0) return { part, tests: found };
  }
  const parts = OWN_SUITES.map(({ part }) => part).join(", ");
  throw new InvalidArgumentError(
    `there is no part and no test "${what}"; the parts are ${parts}, and "kvraft lab" lists the tests`,
  );
}

/**
 * The two paths through the course, of 2023 and 2025, fork after 2D. Other parts lead to the next one in OWN_SUITES.
 */
const NEXT: Readonly<Partial<Record<Part, readonly Part[]>>> = { lock: ["2A"], "2D": ["rsm", "3A"], "4B": [] };

/** Returns the parts that a student can begin after `part`. */
export function partsAfter(part: Part): readonly Part[] {
  const parts = OWN_SUITES.map((suite) => suite.part);
  return NEXT[part] ?? parts.slice(parts.indexOf(part) + 1).slice(0, 1);
}
