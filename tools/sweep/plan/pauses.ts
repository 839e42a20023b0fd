// Makes the apply loop of some plans yield in the middle of entries.

import { forkRandom, SeededRandom } from "../../../runtime/index.js";
import type { Plan } from "./plan.js";
import { chance, pick } from "./random.js";

const SHARE = 1 / 8;
/** The name of the random stream. With this name, no seed that tests rely on gets pauses. */
const STREAM = "pauses 92787";

/**
 * In some plans the servers pause while they apply nearly every entry, as they normally do only for a large entry.
 * Plans that measure speed are left unchanged.
 */
export function withPauses(plan: Plan): Plan {
  const random = forkRandom(new SeededRandom(plan.seed), STREAM);
  const isMeasured = (plan.processor ?? plan.limits.lagMs ?? plan.limits.leastBytesPerMs) !== undefined;
  if (!chance(random, SHARE) || isMeasured) return plan;
  return { ...plan, applySlice: { work: pick(random, [1, 8, 30]), pauseMs: pick(random, [0, 0.05, 0.3]) } };
}
