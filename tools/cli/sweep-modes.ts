import { flagOf, InvalidArgumentError } from "../../runtime/index.js";
import type { Texts } from "./command.js";

/** What `kvraft sweep` does: one of these two options, or a sweep. */
type Mode = "a sweep" | "--replay" | "--shrink";

/** In which modes an option has an effect. Those that are not here have one in a sweep alone; --engine and --nodes have one in each. */
const MODES: Readonly<Record<string, readonly Mode[]>> = {
  checkDeterminism: ["a sweep", "--replay"],
  json: ["a sweep", "--replay"],
  inspect: ["--replay", "--shrink"],
  quiet: ["--replay"],
  to: ["--shrink"],
  replay: ["--replay"],
  shrink: ["--shrink"],
  engine: ["a sweep", "--replay", "--shrink"],
  nodes: ["a sweep", "--replay", "--shrink"],
};

/** Options that exclude each other. The two runs that --check-determinism compares are not recorded. */
const RIVALS = [
  ["shrink", "replay"],
  ["today", "from"],
  ["inspect", "checkDeterminism"],
] as const;

/**
 * An option that would have no effect is a mistake of whoever gave it.
 * @throws InvalidArgumentError that names it and what it does not go with
 */
export function checkModes(texts: Texts): void {
  const mode = "replay" in texts ? "--replay" : "shrink" in texts ? "--shrink" : "a sweep";
  for (const name of Object.keys(texts)) {
    const modes = MODES[name] ?? ["a sweep"];
    if (modes.includes(mode)) continue;
    const rest = mode === "a sweep" ? `goes with ${modes.join(" or ")} only` : `does not go with ${mode}`;
    throw new InvalidArgumentError(`${flagOf(name)} ${rest}`);
  }
  for (const [one, other] of RIVALS) {
    if (!(one in texts && other in texts)) continue;
    throw new InvalidArgumentError(`${flagOf(one)} does not go with ${flagOf(other)}`);
  }
}
