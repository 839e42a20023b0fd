import type { Outcome } from "../outcome.js";
import type { Plan } from "./plan.js";

/** Returns the source of a test for test/tools/sweep/ that runs `plan` and expects no violation. */
export function testOfPlan(plan: Plan, name: string, outcome: Pick<Outcome, "violation" | "hash">): string {
  const { violation, hash } = outcome;
  const finding = violation === null ? "It broke no rule." : `It broke "${violation.rule}": ${violation.message}`;
  return [
    'import { expect, test } from "vitest";',
    "",
    ...(plan.nodes ? ['import { nodeProgram } from "../nodes/index.js";'] : []),
    'import { runPlan, type Plan } from "../index.js";',
    "",
    ...`${finding}\nHash of that run: ${hash}.`.split("\n").map((line) => `// ${line}`.trimEnd()),
    `const plan: Plan = ${JSON.stringify(plan, null, 2)};`,
    "",
    `test(${JSON.stringify(name)}, async () => {`,
    `  const { violation } = await runPlan(plan${plan.nodes ? ", { program: nodeProgram }" : ""});`,
    "  expect(violation).toBeNull();",
    "});",
    "",
  ].join("\n");
}
