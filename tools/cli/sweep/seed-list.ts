// The file of `kvraft sweep --also`, which lists simulation seeds that once found a bug. A line might be `shards paxos
// 4711 a move loses a write`.

import { InvalidArgumentError } from "../../../runtime/index.js";
import { ENGINE_NAMES, type EngineName } from "../../sweep/index.js";
import { SWEEP_MODES, type SweepMode } from "../../sweep/runner/index.js";

interface ListedSeed {
  readonly mode: SweepMode | undefined;
  readonly engine: EngineName;
  readonly seed: number;
}

/**
 * Parses a list of regression seeds, and returns those of one engine and mode. Each line has the mode (omitted for bare
 * servers), the engine (optional for Raft), the seed, and a description. Empty lines and comments after # are ignored.
 * The mode `nodes` runs the same plans as the default mode (bare servers), but on whole nodes. So it gets the seeds
 * without a mode if the list has no `nodes` line.
 * @throws InvalidArgumentError naming the line
 */
export function parseSeedList(text: string, engine: EngineName = "raft", mode?: SweepMode): number[] {
  const listed = text.split("\n").flatMap((line, i) => parseLine(line, i + 1) ?? []);
  const wanted = mode === "nodes" && !listed.some((each) => each.mode === mode) ? undefined : mode;
  return listed.filter((each) => each.engine === engine && each.mode === wanted).map(({ seed }) => seed);
}

function parseLine(line: string, number: number): ListedSeed | null {
  const words = line.replace(/#.*/, "").match(/\S+/g);
  if (words === null) return null;
  const mode = SWEEP_MODES.find((name) => name === words[0]);
  if (mode !== undefined) words.shift();
  const engine = ENGINE_NAMES.find((name) => name === words[0]);
  if (engine !== undefined) words.shift();
  const digits = words.shift() ?? "";
  const seed = Number(digits);
  if (!/^\d+$/.test(digits) || !Number.isSafeInteger(seed)) {
    throw new InvalidArgumentError(`line ${number} must begin with an integer seed, not "${digits}"`);
  }
  if (words.length === 0) throw new InvalidArgumentError(`line ${number}: describe the bug that seed ${seed} found`);
  return { mode, engine: engine ?? "raft", seed };
}
