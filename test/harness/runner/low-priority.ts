import { TestRunner, type RunnerTestCase } from "vitest";

import { withinRunLimit } from "./run-limit.js";

/**
 * A vitest runner for tests that share their cores. With `testTimeout: 0`, it limits each test that has no timeout of its own to
 * TEST_LIMIT_MS, not counting the time in which the test waits for a core.
 */
export default class LowPriorityRunner extends TestRunner {
  async runTask(test: RunnerTestCase): Promise<void> {
    const run = TestRunner.getTestFn(test);
    await (test.timeout === 0 ? withinRunLimit(Number(this.config.env["TEST_LIMIT_MS"]), run) : run());
  }
}
