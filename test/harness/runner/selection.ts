import { readdirSync } from "node:fs";

/** The tests that a vitest command line selects, beyond its mode. */
export interface Selection {
  /** Whether the slow standard files run too. They do whenever the command asks for particular tests, or for all. */
  readonly hasSlow: boolean;
  /** Whether the soak tier runs too. */
  readonly hasSoak: boolean;
  /** The lab whose files alone are loaded, such as "2a". */
  readonly lab?: string;
}

/**
 * The soak tier runs if FULL_SOAK is 1, if an argument names one of its files, or if `-t` asks for tests by name.
 *
 * A label such as `-t 2A` selects that lab's files, which are named after it. To search all test names for "2A" would load every file, which
 * takes a minute, and "lock" and "kv" would match many other tests.
 */
export function selectionOf(args: readonly string[], env: NodeJS.ProcessEnv): Selection {
  const rest = args.filter((arg) => arg !== "run" && arg !== "list");
  const at = rest.findIndex((arg) => arg === "-t" || arg === "--testNamePattern");
  const [, pattern] = at < 0 ? [] : rest.splice(at, 2);
  const filters = rest.filter((arg) => !arg.startsWith("-"));
  const lab = pattern?.toLowerCase();
  if (lab !== undefined && filters.length === 0 && isLab(lab)) return { hasSlow: true, hasSoak: true, lab };
  const hasSoak =
    env["FULL_SOAK"] === "1" || pattern !== undefined || filters.some((filter) => filter.includes("soak"));
  return { hasSlow: hasSoak || filters.length > 0, hasSoak };
}

/** The lab suites are the test files at the top of test/. */
function isLab(name: string): boolean {
  const files = readdirSync(new URL("../../", import.meta.url));
  return files.some((file) => file.startsWith(`${name}.`) && file.endsWith(".test.ts"));
}
