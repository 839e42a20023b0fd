import { expect, test } from "vitest";

import { generatePlan } from "../../../tools/sweep/index.js";
import { syncMsOf, withSlowness } from "../../../tools/sweep/plan/slow.js";

test("in a slow plan, a session outlasts many slow writes", () => {
  const plans = Array.from({ length: 40 }, (_, seed) => withSlowness(generatePlan(seed)));
  const slowPlans = plans.filter(({ slow }) => slow !== undefined);
  expect(slowPlans.length).toBeGreaterThan(0);
  for (const plan of slowPlans) expect(plan.kv.sessionIdleMs).toBeGreaterThan(30 * syncMsOf(plan));
});
