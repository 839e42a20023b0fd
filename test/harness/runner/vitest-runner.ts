import {
  expect,
  inject,
  TestRunner,
  type RunnerTask,
  type RunnerTestCase,
  type RunnerTestFile,
  type RunnerTestSuite,
} from "vitest";

import { areSameBytes } from "./byte-equality.js";
import { byDepth } from "./depth.js";
import { withinRunLimit } from "./run-limit.js";
import { dropUnpicked } from "./variants.js";

declare module "vitest" {
  interface ProvidedContext {
    /** The timeout of a mode that has one of its own. */
    limitMs?: number;
  }
}

/** This limit only ends a test that hangs, so it leaves room for a machine that is several times slower. */
const LIMIT_MS = Number(process.env["TEST_LIMIT_MS"] ?? byDepth(120_000, 600_000));

expect.addEqualityTesters([areSameBytes]);

export default class Runner extends TestRunner {
  declare onCollected: (files: RunnerTestFile[]) => unknown;
  #isWrapped = false;

  /**
   * With `testTimeout: 0`, limits each test that has no timeout of its own, not counting the time in which it waits for
   * a core.
   */
  async runTask(test: RunnerTestCase): Promise<void> {
    const run = TestRunner.getTestFn(test);
    await (test.timeout === 0 ? withinRunLimit(inject("limitMs") ?? LIMIT_MS, run) : run());
  }

  /**
   * Removes the variants that the seed has not picked, and the tests that a tag deselects. vitest would report them as
   * skipped, and CI fails on every skipped test.
   */
  onBeforeCollect(): void {
    if (this.#isWrapped) return;
    this.#isWrapped = true;
    const report = this.onCollected;
    this.onCollected = (files) => {
      for (const file of files) {
        if (this.config.tagsFilter?.includes("!slow")) removeSlowTests(file);
        dropUnpicked(file);
      }
      return report(files);
    };
  }
}

function removeSlowTests(suite: RunnerTestSuite): void {
  suite.tasks = suite.tasks.filter((task: RunnerTask) => !task.tags?.includes("slow"));
  for (const task of suite.tasks) if (task.type === "suite") removeSlowTests(task);
}
