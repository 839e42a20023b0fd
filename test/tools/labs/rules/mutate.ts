// npm run mutants:rules -- [WORDS] [--part N | --rotate]
// Mutates the reference solution mechanically, and runs the rule tests on each mutant whose name contains WORDS.
// With --part it runs a twelfth of the mutants, and N may be any number. --rotate chooses the part at random.
// The exit code is 1 unless the mutants that survive are exactly those that survivors.ts explains.
import { randomInt } from "node:crypto";
import { parseArgs } from "node:util";

import { keepGuard } from "../../../../sim/internal.js";
import { wholeNumber } from "../../../harness/runner/whole-number.js";
import { compile, edited, studentOf } from "../student-variants.js";
import { mutationsOf } from "./mutations.js";
import { SURVIVORS } from "./survivors.js";
import { ALL_RULES, verdictOf } from "./verdicts.js";

/** `kvraft lab` stops an endless loop by counting steps. This cheaper count suffices for the reference solution. */
const COUNTED_LOOP = "while (((this.passes = (this.passes ?? 0) + 1) < 1e5 || this.endlessLoop()), ";

const PARTS = 12;

const realSetImmediate = setImmediate;
let hasThrown = false;
process.on("unhandledRejection", () => (hasThrown = true));
keepGuard();

/** Neighbouring mutants tend to fail the same test, so the test that has failed last runs first. */
let tests = [...ALL_RULES];

async function fateOf(source: string): Promise<"caught" | "skipped" | "survived"> {
  const subject = studentOf(compile(source.replaceAll("while (", COUNTED_LOOP)));
  let isSkipped = false;
  hasThrown = false;
  for (const test of tests) {
    const { status } = await verdictOf(test, subject);
    // Node reports an unhandled rejection only after the simulation has ended.
    await new Promise((resolve) => realSetImmediate(resolve));
    isSkipped ||= status === "skipped";
    if (status !== "failed" && !hasThrown) continue;
    tests = [test, ...tests.filter((other) => other !== test)];
    return "caught";
  }
  return isSkipped ? "skipped" : "survived";
}

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: { part: { type: "string" }, rotate: { type: "boolean" } },
});
const words = positionals.join(" ");
const drawnPart = values.rotate ? randomInt(PARTS) : null;
const part = values.part === undefined ? drawnPart : wholeNumber("--part", values.part, 1) % PARTS;
const reference = edited([]);
const all = mutationsOf(reference);
const chosen = all.filter(({ name }, i) => name.includes(words) && (part === null || i % PARTS === part));
const explained = Object.values(SURVIVORS).flat();
let problems = 0;

function complain(problem: string): void {
  problems++;
  console.error(problem);
}

if (chosen.length === 0) complain(`no mutant's name contains "${words}"`);
if ((await fateOf(reference)) !== "survived") complain("the reference solution does not pass without a mutation");
for (const name of explained) {
  if (!all.some((mutation) => mutation.name === name)) complain(`explained, but no mutant: ${name}`);
}
let caught = 0;
for (const { name, source } of chosen) {
  const fate = await fateOf(source);
  if (fate === "caught") caught++;
  if (fate !== (explained.includes(name) ? "survived" : "caught")) {
    complain(`${fate}, but ${fate === "caught" ? "listed" : "not explained"} in survivors.ts: ${name}`);
  }
}
console.log(`${ALL_RULES.length} rule tests caught ${caught} of ${chosen.length} mutants. Explained survivors:`);
for (const [reason, names] of Object.entries(SURVIVORS)) {
  const count = chosen.filter(({ name }) => names.includes(name)).length;
  if (count > 0) console.log(`${String(count).padStart(4)}  ${reason}`);
}
process.exitCode = problems === 0 ? 0 : 1;
