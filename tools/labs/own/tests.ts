import { InvalidArgumentError } from "../../../runtime/index.js";
import { SUITES } from "../suites/index.js";
import type { LabTest, Part } from "../test.js";

export interface Chosen {
  readonly part: Part;
  readonly tests: readonly LabTest[];
}

/** The tests of a part ("2A"), or those of one part whose name contains a string. @throws InvalidArgumentError */
export function chooseTests(what: string): Chosen {
  const wanted = what.toLowerCase();
  const suites = Object.values(SUITES);
  const whole = suites.find(({ part }) => part.toLowerCase() === wanted);
  if (whole) return whole;
  for (const { part, tests } of suites) {
    const exact = tests.filter(({ title }) => title.toLowerCase() === wanted);
    const found = exact.length > 0 ? exact : tests.filter(({ title }) => title.toLowerCase().includes(wanted));
    if (found.length > 0) return { part, tests: found };
  }
  throw new InvalidArgumentError(
    `there is no part and no test "${what}"; the parts are ${Object.keys(SUITES).join(", ")}, and kvraft lab lists the tests`,
  );
}
