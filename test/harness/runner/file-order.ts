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
  // The files of the labs and of the stored data are small but run long. At the end of a run they would leave the other
  // cores idle.
  if (source.includes("/runner/runner.js") || path.includes("/test/stored/")) return 0;
  // After a reset of the modules, the next file in that process would load and optimize the simulator again.
  return source.includes("vi.resetModules(") ? 2 : 1;
}
