// A *matrix* runs the same test in several *variants*, such as on each engine, kind of Clerk or release. A shallow run
// takes one or two variants of each test, and the other depths take all.
//
// `testVariants` and `describeVariants` declare every variant, and mark it. Once a file is collected, the runner calls
// `dropUnpicked`. So each test of a `describeVariants` gets its own pick, and `-t` can select any variant.

import { describe, expect, test, type RunnerTask, type RunnerTestSuite, type TestOptions } from "vitest";

import { DEPTH, SEED } from "./depth.js";
import { pick } from "./pick.js";

declare module "vitest" {
  interface TaskMeta {
    /** The innermost matrix around this test or block. Its variants share the object. */
    matrix?: { readonly title: string };
    /** The test also runs in each variant whose full name has one of these texts. */
    pinned?: readonly string[];
  }
}

function marking<Each extends (rows: never) => unknown>(each: Each): Each {
  const declare = (rows) => (title: string, second, third) => {
    const [options, body] = typeof second === "function" ? [{ timeout: third }, second] : [second, third];
    each(rows)(title, { ...options, meta: { ...options.meta, matrix: { title } } }, body);
  };
  return declare as Each;
}

/** Like `test.each`, for a matrix. */
export const testVariants: typeof test.each = marking((rows) => test.each(rows));

/** Like `describe.each`, for a matrix. A test must not depend on an earlier one, which may run in another variant. */
export const describeVariants: typeof describe.each = marking((rows) => describe.each(rows));

/**
 * Returns options with which a test or block runs in these variants too, whatever the seed picks. Pin a variant that a
 * mutant needs, or that guards a past fault.
 */
export function pinned(...variants: readonly string[]): TestOptions {
  return { meta: { pinned: variants } };
}

/** Returns the variants that the running test takes of a matrix within it, such as the images of a fixture. */
export function variantsOf<T>(variants: readonly T[], nameOf: (variant: T) => string = String): readonly T[] {
  if (DEPTH !== "shallow") return variants;
  return pick(SEED, variants, (variant) => `${expect.getState().currentTestName} > ${nameOf(variant)}`);
}

/** Removes the variants that are neither picked nor pinned. It picks among those that the command line selects. */
export function dropUnpicked(file: RunnerTestSuite): void {
  if (DEPTH !== "shallow") return;
  const tests = new Map<string, RunnerTask[]>();
  for (const task of testsIn(file)) {
    if (task.meta.matrix === undefined) continue;
    const name = nameWithoutVariants(task);
    tests.set(name, [...(tests.get(name) ?? []), task]);
  }

  for (const variants of tests.values()) {
    checkPins(variants);
    const selected = variants.filter(({ mode }) => mode === "run");
    const picked = pick(SEED, selected, ({ fullTestName }) => fullTestName);
    for (const variant of selected) if (!picked.includes(variant) && !isPinned(variant)) remove(variant);
  }
}

function testsIn(task: RunnerTask): RunnerTask[] {
  return task.type === "suite" ? task.tasks.flatMap(testsIn) : [task];
}

/** Returns a name that all variants of a test share. */
function nameWithoutVariants({ suite, file, name, meta: { matrix } }: RunnerTask): string {
  const outer = suite === undefined ? "" : nameWithoutVariants(suite);
  if (matrix === suite?.meta.matrix) return `${outer} > ${name}`;
  // Neighbouring matrices may have the same title.
  const neighbours = new Set((suite ?? file).tasks.map(({ meta }) => meta.matrix));
  const place = [...neighbours].filter((other) => other?.title === matrix.title).indexOf(matrix);
  return `${outer} > ${matrix.title} ${place}`;
}

function isPinned({ meta, fullTestName }: RunnerTask): boolean {
  return meta.pinned?.some((text) => fullTestName.includes(text)) ?? false;
}

/** A pin would silently stop working if its variant were renamed. */
function checkPins(variants: readonly RunnerTask[]): void {
  const [{ meta, fullTestName }] = variants;
  const unknown = meta.pinned?.find((text) => !variants.some((variant) => variant.fullTestName.includes(text)));
  if (unknown !== undefined) throw new Error(`"${fullTestName}" pins "${unknown}", but has no such variant`);
}

/** vitest fails a block without tests, so that goes too. */
function remove(task: RunnerTask): void {
  const parent = task.suite ?? task.file;
  parent.tasks = parent.tasks.filter((sibling) => sibling !== task);
  if (parent.tasks.length === 0) remove(parent);
}
