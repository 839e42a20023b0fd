// The reporter of `vitest -t LABEL`. Files end in any order, so the workers hand the course's lines to the reporter,
// which prints them in order, right above the totals. In a terminal it does not list the passed tests again, as
// vitest's default reporter would, because that pushes the course's lines off the screen.

import type { SerializedError } from "vitest";
import {
  DefaultReporter,
  parseCLI,
  type TestCase,
  type TestModule,
  type TestModuleState,
  type TestRunEndReason,
  type Vitest,
} from "vitest/node";

import { labelsOf } from "./labels.js";

declare module "vitest" {
  interface ProvidedContext {
    /** Whether the reporter prints the lines of the passed lab tests, so that the workers must not. */
    reportsLabLines?: boolean;
  }

  interface TaskMeta {
    /** A lab test sets this when it has passed. `lines` are those that it has left for the reporter to print. */
    lab?: { readonly isRaft: boolean; readonly lines: readonly string[] };
  }
}

/**
 * Returns the reporters for a command line. An empty list leaves the choice to vitest, and `--reporter` overrides it.
 */
export function reportersOf(args: readonly string[]): LabReporter[] {
  const { options } = parseCLI(["vitest", ...args], { allowUnknownOptions: true });
  const isLab = labelsOf(options.testNamePattern?.toString() ?? "").length > 0;
  return isLab ? [new LabReporter()] : [];
}

class LabReporter extends DefaultReporter {
  override onInit(vitest: Vitest): void {
    super.onInit(vitest);
    vitest.provide("reportsLabLines", true);
  }

  protected override printTestCase(moduleState: TestModuleState, test: TestCase): void {
    if (!process.stdout.isTTY || passedLabOf(test) === undefined) super.printTestCase(moduleState, test);
  }

  override onTestRunEnd(
    modules: readonly TestModule[],
    errors: readonly SerializedError[],
    reason: TestRunEndReason,
  ): void {
    const passed = modules
      .toSorted((a, b) => a.moduleId.localeCompare(b.moduleId))
      .flatMap((module) => [...module.children.allTests()])
      .flatMap((test) => passedLabOf(test) ?? []);
    // The course is about Raft, so its lines come first.
    const ordered = [...passed.filter(({ isRaft }) => isRaft), ...passed.filter(({ isRaft }) => !isRaft)];
    for (const line of ordered.flatMap(({ lines }) => lines)) this.log(line);
    super.onTestRunEnd(modules, errors, reason);
  }
}

/** A hook can still fail a lab test whose runs have passed. */
function passedLabOf(test: TestCase): ReturnType<TestCase["meta"]>["lab"] {
  return test.result().state === "passed" ? test.meta().lab : undefined;
}
