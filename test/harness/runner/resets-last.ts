import { readFileSync } from "node:fs";

import { BaseSequencer, type TestSpecification } from "vitest/node";

/**
 * Runs the files that reset the modules last, because the next file in their process would load and optimize the
 * simulator again.
 */
export class ResetsLast extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const sorted = await super.sort(files);
    const resetting = sorted.filter(({ moduleId }) => readFileSync(moduleId, "utf8").includes("vi.resetModules("));
    return [...sorted.filter((file) => !resetting.includes(file)), ...resetting];
  }
}
