// Checks that the flags of `kvraft sweep` fit together.

import { flagOf, InvalidArgumentError } from "../../../runtime/index.js";
import type { Texts } from "../command.js";

/** The mode of `kvraft sweep`: an ordinary sweep, or the one that an option selects. */
type Mode = "a sweep" | "--replay" | "--shrink" | "--plans";

/** The modes in which each option has an effect. Options that are not listed apply only to an ordinary sweep. */
const MODES: Readonly<Record<string, readonly Mode[]>> = {
  checkDeterminism: ["a sweep", "--replay", "--plans"],
  json: ["a sweep", "--replay", "--plans"],
  inspect: ["--replay", "--shrink"],
  quiet: ["--replay"],
  to: ["--shrink"],
  about: ["--shrink"],
  plans: ["--plans"],
  replay: ["--replay"],
  shrink: ["--shrink"],
  engine: ["a sweep", "--replay", "--shrink"],
  nodes: ["a sweep", "--replay", "--shrink"],
  shards: ["a sweep", "--replay", "--shrink"],
  fleet: ["a sweep", "--replay", "--shrink"],
};

/** Pairs of mutually exclusive options. --inspect needs a recording, and --check-determinism does not make one. */
const CONFLICTS = [
  ["shrink", "replay"],
  ["today", "from"],
  ["shards", "nodes"],
  ["fleet", "nodes"],
  ["fleet", "shards"],
  ["fleet", "inspect"],
  ["inspect", "checkDeterminism"],
] as const;

/**
 * Rejects options that would have no effect, because the user cannot have meant them.
 * @throws InvalidArgumentError naming the option and what it conflicts with.
 */
export function checkModes(texts: Texts): void {
  const mode = (["--replay", "--shrink", "--plans"] as const).find((flag) => flag.slice(2) in texts) ?? "a sweep";
  for (const name of Object.keys(texts)) {
    const modes = MODES[name] ?? ["a sweep"];
    if (modes.includes(mode)) continue;
    const rest = mode === "a sweep" ? `requires ${modes.join(" or ")}` : `cannot be used with ${mode}`;
    throw new InvalidArgumentError(`${flagOf(name)} ${rest}`);
  }
  for (const [one, other] of CONFLICTS) {
    if (!(one in texts && other in texts)) continue;
    throw new InvalidArgumentError(`${flagOf(one)} cannot be used with ${flagOf(other)}`);
  }
}
