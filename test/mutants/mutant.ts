import type { EngineName, ScenarioName } from "../../tools/sweep/index.js";

/** One place of the shipped sources: `find` stands there exactly once, and `replace` is the bug in its place. */
export type Edit = readonly [file: string, find: string, replace: string];

/**
 * A bug put back on purpose. The shipped code knows nothing of it: it is made in a copy of the sources. Each check
 * that is named here must catch it; a mutant that one of them lets pass has survived.
 */
export interface Mutant {
  readonly name: string;
  /** What is wrong, in the present tense. */
  readonly bug: string;
  readonly edits: readonly Edit[];
  /** On which the sweep runs. Default "raft". */
  readonly engine?: EngineName;
  /** The sweep runs scenarios of this kind alone. */
  readonly scenario?: ScenarioName;
  /** Test files of which at least one must fail. */
  readonly scripts?: readonly string[];
  /** The sweep, with its oracles, must find it within so many seeds. */
  readonly sweep?: number;
  /** And from outside alone, by what clients and operators see, within so many. */
  readonly blackBox?: number;
  /** The storage alone, on a disk that loses its power, must find it within so many lives. */
  readonly power?: Power;
  /** The sweep of single-decree Paxos must find it within so many seeds. */
  readonly registers?: number;
  /** Why a check is not asked: the bug cannot be seen from there, or too rarely. */
  readonly note?: string;
  /** Takes a few seconds at most; a quarter of all mutants are of that kind, and run in CI. */
  readonly quick?: true;
}

export interface Power {
  readonly runs: number;
  /** Records of one size, so that an old one may stand exactly where a new one is expected. */
  readonly shape?: "mixed" | "fixed";
  readonly syncErrorRate?: number;
}
