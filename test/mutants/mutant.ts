import type { Part } from "../../tools/labs/test.js";
import type { StepKind } from "../../tools/sweep/fleet/features.js";
import type { EngineName, ScenarioName } from "../../tools/sweep/index.js";

/** An edit of a shipped source file: `find` must occur exactly once, and `replace` injects the bug. */
export type Edit = readonly [file: string, find: string, replace: string];

/**
 * A bug that is injected on purpose into a copy of the sources; the shipped code has no hooks for it. Every check that
 * the mutant names must catch it. If one does not, the mutant has survived.
 */
export interface Mutant {
  readonly name: string;
  /** What is wrong, in the present tense. */
  readonly bug: string;
  readonly edits: readonly Edit[];
  /** The first version of Node on which the edits are a bug. An older Node leaves the mutant out, and says so. */
  readonly fromNode?: string;
  /** The engine on which the sweep runs. Default "raft". */
  readonly engine?: EngineName;
  /** The sweep runs scenarios of this kind alone. "nodes", "shards" and "fleet" select those sweeps. */
  readonly scenario?: ScenarioName | "nodes" | "shards" | "fleet";
  /**
   * The sweep of fleets skips the seeds whose plans lack these steps in this order, because a fleet takes long to run.
   */
  readonly steps?: readonly StepKind[];
  /** A test of the labs must fail, and name the rule. The list in table.ts takes this from lab-checks.ts. */
  readonly lab?: LabCheck | undefined;
  /** MIT's own tests must fail on most seeds. The list in table.ts takes this from course-checks.ts. */
  readonly course?: boolean | undefined;
  /** Test files of which at least one must fail. */
  readonly scripts?: readonly string[];
  /** Runs only the tests of `scripts` whose titles have these words, because the tests before them take long. */
  readonly title?: string;
  /** The sweep, with its oracles, must catch it within this many seeds. */
  readonly sweep?: number;
  /** The black-box checks, which see only what clients and operators see, must catch it within this many seeds. */
  readonly blackBox?: number;
  /** The storage's power-loss test must catch it within this many runs. */
  readonly power?: Power;
  /** The sweep of single-decree Paxos must catch it within this many seeds. */
  readonly registers?: number;
  /** The plan of this name in test/tools/sweep/regressions/ must fail. */
  readonly plan?: string;
  /** Explains why a check is omitted: that check cannot see the bug, or sees it too rarely. */
  readonly note?: string;
}

export interface LabCheck {
  /** The lab that teaches the rule. */
  readonly part: Part;
  /** Words from the title of the test that must fail. */
  readonly test: string;
  /** The text by which the test's report must name the rule. */
  readonly rule: string;
}

export interface Power {
  readonly runs: number;
  /** "fixed" gives all records one size, so that a stale record can lie exactly where a new one is expected. */
  readonly shape?: "mixed" | "fixed";
  readonly syncErrorRate?: number;
}
