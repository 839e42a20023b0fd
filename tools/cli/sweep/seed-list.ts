import { InvalidArgumentError } from "../../../runtime/index.js";
import { ENGINES, type EngineName } from "../../sweep/index.js";

/**
 * Parses a list of regression seeds and returns those for `engine`. Each line has the engine (omitted for Raft), the seed, and a
 * description of the bug that it found. The lines for `--shards` and `--fleet` begin with that `mode`. Empty lines and comments after # are ignored.
 * @throws InvalidArgumentError naming the line
 */
export function parseSeedList(text: string, engine: EngineName = "raft", mode: "" | "shards" | "fleet" = ""): number[] {
  const seeds: number[] = [];
  for (const [i, line] of text.split("\n").entries()) {
    const whole = line.replace(/#.*/, "").trim();
    if (whole === "") continue;
    const [prefix = "", lineMode = ""] = /^(shards|fleet)\s+/.exec(whole) ?? [];
    const all = whole.slice(prefix.length);
    const [name = ""] = all.split(/\s/);
    const isNamed = name in ENGINES;
    const words = isNamed ? all.slice(name.length).trim() : all;
    const [first = ""] = words.split(/\s/);
    const seed = Number(first);
    if (!/^\d+$/.test(first) || !Number.isSafeInteger(seed)) {
      throw new InvalidArgumentError(`line ${i + 1} must begin with an integer seed, not "${first}"`);
    }
    if (words === first) throw new InvalidArgumentError(`line ${i + 1}: describe the bug that seed ${seed} found`);
    if ((isNamed ? name : "raft") === engine && lineMode === mode) seeds.push(seed);
  }
  return seeds;
}
