import { readFileSync } from "node:fs";

import { BaseSequencer, type TestSpecification } from "vitest/node";

/** Files that are small but take long. */
const SLOW = [
  /\/test\/(3[ab]\.|system\/|security\/fairness|mutants\/search|paxos\/side-by-side|properties\/schedules)/,
  /\/test\/tools\/(labs\/|sweep\/(seeds|stress|nodes|scale-loads))/,
  /\/test\/server\/simulated\/(load|lost-files|trouble)/,
  /\/test\/releases\/(upgrade|data|members)/,
];

function rankOf({ moduleId }: TestSpecification): number {
  if (SLOW.some((pattern) => pattern.test(moduleId))) return 0;
  return readFileSync(moduleId, "utf8").includes("vi.resetModules(") ? 2 : 1;
}

/**
 * Starts the slow files first. In a fresh clone vitest orders by size, so one of them would run alone at the end. Files that
 * reset the modules run last, because the next file in their process has to load and optimize the simulator again.
 */
export class SlowFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const ranked = (await super.sort(files)).map((file) => ({ file, rank: rankOf(file) }));
    return ranked.toSorted((a, b) => a.rank - b.rank).map(({ file }) => file);
  }
}
