import type { LabTest, Part, Suite } from "../../../tools/labs/test.js";
import { CHUNK_RULES } from "./chunk-rules.js";
import { STORE_RULES } from "./store-rules.js";

const SHIPPED_ONLY: Partial<Record<Part, readonly LabTest[]>> = { "2D": CHUNK_RULES, "3A": STORE_RULES };

/**
 * Adds the rules that only the shipped code must follow, after the suite's own rules. They earn a student no points.
 */
export function withShippedRules({ part, tests }: Suite): Pick<Suite, "part" | "tests"> {
  const afterRules = tests.findIndex(({ title, isWarmUp }) => !isWarmUp && !title.startsWith("rule: "));
  return { part, tests: tests.toSpliced(afterRules, 0, ...(SHIPPED_ONLY[part] ?? [])) };
}
