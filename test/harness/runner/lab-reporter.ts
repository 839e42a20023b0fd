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
    /** A lab test sets this when it has passed, to the lines that it has left for the reporter to print. */
    labLines?: readonly string[];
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
    if (!process.stdout.isTTY || passedLinesOf(test) === undefined) super.printTestCase(moduleState, test);
  }

  override onTestRunEnd(
    modules: readonly TestModule[],
    errors: readonly SerializedError[],
    reason: TestRunEndReason,
  ): void {
    const lines = modules
      .toSorted((a, b) => a.moduleId.localeCompare(b.moduleId))
      .flatMap((module) => [...module.children.allTests()])
      .flatMap((test) => passedLinesOf(test) ?? []);
    for (const line of lines) this.log(line);
    super.onTestRunEnd(modules, errors, reason);
  }
}

/** A hook can still fail a lab test whose runs have passed. */
function passedLinesOf(test: TestCase): readonly string[] | undefined {
  return test.result().state === "passed" ? test.meta().labLines : undefined;
}
