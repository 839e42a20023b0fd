import { InvalidArgumentError } from "../../../runtime/index.js";
import { SEED } from "./depth.js";
import { wholeNumber } from "./whole-number.js";

/** How the lab suites run; read from the environment once per test file. */
export interface LabSettings {
  /** `virtual`: in a simulation, minutes in seconds. `real`: on the wall clock. */
  readonly time: "virtual" | "real";
  /** Each test runs once for each of these. */
  readonly seeds: readonly number[];
}

/**
 * LAB_TIME=virtual|real, LAB_SEED=n (replay that seed), LAB_SEEDS=n (n seeds, from LAB_SEED or TEST_SEED upwards).
 * @throws InvalidArgumentError that names the variable.
 */
export function parseLabSettings(env: Readonly<Record<string, string | undefined>>): LabSettings {
  const time = env["LAB_TIME"] ?? "virtual";
  if (time !== "virtual" && time !== "real") {
    throw new InvalidArgumentError(`LAB_TIME must be "virtual" or "real", not "${time}"`);
  }
  const first = env["LAB_SEED"] === undefined ? SEED : wholeNumber("LAB_SEED", env["LAB_SEED"], 0);
  const count = env["LAB_SEEDS"] === undefined ? 1 : wholeNumber("LAB_SEEDS", env["LAB_SEEDS"], 1);
  return { time, seeds: Array.from({ length: count }, (_, i) => first + i) };
}
