// Finds the mutants that no longer plant their bug, because they name something that the code does not have.
//
// Such a mutant crashes, and any check would seem to catch it. Other type errors, such as an unused variable, do not
// matter. Mutants that do not overlap are compiled together, and a batch with errors is bisected.

import { spawnSync } from "node:child_process";
import { cpSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";

import { changedSources } from "./apply.js";
import type { Mutant } from "./mutant.js";

/** Syntax errors, unknown names and members, a wrong number of arguments, and use before declaration. */
const FATAL = /error TS(1\d{3}|2304|2305|2339|2448|2551|2552|2554|2724|18004|18013|18016):/;
const NOT_SOURCES = /^(\..*|node_modules|build|dist|docs|examples|test|kvraft-.*)$/;

/** Returns the compiler's first complaint about each broken mutant. `scratch` must have the project's node_modules. */
export function findBroken(mutants: readonly Mutant[], root: string, scratch: string): Map<Mutant, string> {
  const copy = join(scratch, "type check");
  for (const name of readdirSync(root)) {
    if (!NOT_SOURCES.test(name)) cpSync(join(root, name), join(copy, name), { recursive: true });
  }
  const read = (file: string): string => readFileSync(join(root, file), "utf8");
  const broken = new Map<Mutant, string>();

  const check = (batch: readonly Mutant[]): void => {
    const { texts, left } = applyAll(batch, read);
    const applied = batch.filter((mutant) => !left.includes(mutant));
    for (const [file, text] of texts) writeFileSync(join(copy, file), text);
    const error = firstError(root, copy, [...texts.keys()]);
    for (const file of texts.keys()) writeFileSync(join(copy, file), read(file));
    if (error !== undefined && applied.length === 1) {
      broken.set(applied[0]!, error);
    } else if (error !== undefined) {
      check(applied.slice(0, applied.length >> 1));
      check(applied.slice(applied.length >> 1));
    }
    if (left.length > 0) check(left);
  };
  if (mutants.length > 0) check(mutants);
  return broken;
}

/** Applies as many mutants as do not overlap. The first one always applies. */
function applyAll(mutants: readonly Mutant[], read: (file: string) => string) {
  const texts = new Map<string, string>();
  const left: Mutant[] = [];
  for (const mutant of mutants) {
    try {
      for (const [file, text] of changedSources(mutant, (name) => texts.get(name) ?? read(name))) texts.set(file, text);
    } catch (error) {
      if (mutant === mutants[0]) throw error;
      left.push(mutant);
    }
  }
  return { texts, left };
}

function firstError(root: string, copy: string, files: readonly string[]): string | undefined {
  writeFileSync(join(copy, "mutants.json"), JSON.stringify({ extends: "./tsconfig.json", include: [], files }));
  const args = [join(root, "node_modules/typescript/bin/tsc"), "-p", "mutants.json", "--pretty", "false"];
  const { stdout } = spawnSync(process.execPath, args, { cwd: copy, encoding: "utf8" });
  // A condition that a mutant makes constant narrows the types behind it to `never`.
  return stdout.split("\n").find((line) => FATAL.test(line) && !line.includes("'never'"));
}
