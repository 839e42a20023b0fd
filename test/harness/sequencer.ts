import { BaseSequencer, type TestSpecification } from "vitest/node";

/** Files that are small but take long. */
const SLOW = /\/test\/(system\/|tools\/sweep\/(seeds|stress|nodes)|tools\/labs\/lab\.|security\/fairness)/;

/** Starts the slow files first. In a fresh clone vitest orders by size, so one of them would run alone at the end. */
export class SlowFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const rank = ({ moduleId }: TestSpecification): number => (SLOW.test(moduleId) ? 0 : 1);
    return (await super.sort(files)).toSorted((a, b) => rank(a) - rank(b));
  }
}
