// Exports a plan as a regression test.

import type { Outcome } from "../outcome.js";
import type { Plan } from "./plan.js";

/**
 * Returns the source of a test that replays `plan` and expects no violation. The package exports no sweep, so the test
 * runs the command. It finds that by the package's name, which also resolves inside a clone.
 */
export function testOfPlan(plan: Plan, name: string, outcome: Pick<Outcome, "violation" | "hash">): string {
  const { violation, hash } = outcome;
  const finding = violation === null ? "It broke no rule." : `It broke "${violation.rule}": ${violation.message}`;
  const comment = `${finding}\nHash of that run: ${hash}.`.split(/[\n\r\u2028\u2029]/);
  return `// Run this with vitest or "node --test", in a project that has installed kvraft or under test/ in a clone.
// For "node --test" on Node 20 or in a CommonJS project, change its extension to .mjs.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";

const { test } = await import(process.env["VITEST"] ? "vitest" : "node:test");
const kvraft = join(dirname(createRequire(import.meta.url).resolve("kvraft/package.json")), "kvraft.cjs");

${comment.map((line) => `// ${line}`.trimEnd()).join("\n")}
const plan = ${JSON.stringify(plan, null, 2)};

test(${JSON.stringify(name)}, { timeout: 600_000 }, () => {
  const folder = mkdtempSync(join(tmpdir(), "kvraft-plan-"));
  const file = join(folder, "plan.json");
  writeFileSync(file, JSON.stringify(plan));
  const replay = spawnSync(process.execPath, [kvraft, "sweep", "--replay", file, "--quiet"], { encoding: "utf8" });
  rmSync(folder, { recursive: true });
  assert.equal(replay.status, 0, replay.error ?? replay.stdout + replay.stderr);
});
`;
}
