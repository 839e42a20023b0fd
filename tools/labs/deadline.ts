// The lab tester's timeout for one step of a test.

import { type Lab, LabError } from "./lab.js";
import type { Guarantee } from "./guarantees.js";

/**
 * Awaits `task`. If that takes more than `ms` of the run's time, the test fails with the message that `complain`
 * returns. `broken` names the guarantee that the report then cites as violated.
 */
export async function within<T>(
  lab: Lab,
  ms: number,
  task: Promise<T>,
  complain: () => string,
  broken?: Guarantee,
): Promise<T> {
  const timer = lab.clock.setTimeout(() => lab.fail(new LabError(complain(), broken)), ms);
  try {
    return await task;
  } finally {
    lab.clock.clearTimeout(timer);
  }
}
