import { readFileSync } from "node:fs";

import { BaseSequencer, type TestSpecification } from "vitest/node";

/** Corrects vitest's order, which in a first run begins with the largest files. */
export class FileOrder extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const ranked = (await super.sort(files)).map((file) => ({ file, rank: rankOf(file.moduleId) }));
    return ranked.toSorted((a, b) => a.rank - b.rank).map(({ file }) => file);
  }
}

function rankOf(path: string): number {
  const source = readFileSync(path, "utf8");
  // A lab's file is small but runs long. At the end of a run it would leave the other cores idle.
  if (source.includes("/runner/runner.js")) return 0;
  // After a reset of the modules, the next file in that process would load and optimize the simulator again.
  return source.includes("vi.resetModules(") ? 2 : 1;
}
