// Refuses to create an `openStore` at a path that its program cannot have meant. A store that is already there opens,
// with a warning, because its keys would otherwise be out of reach.

import { existsSync } from "node:fs";
import { join, resolve, sep } from "node:path";

import { holdsNodeLog } from "../../storage/index.js";
import { ConfigError } from "./error.js";

/** The output folders of Next.js, Nuxt, Nitro and SvelteKit. Names such as "dist" are too common to tell. */
const OUTPUT_FOLDERS = [".next", ".nuxt", ".output", ".svelte-kit"];

/** Hot reloading opens one store many times. */
const warnedOf = new Set<string>();

/** @throws ConfigError */
export function checkStorePath(dataDir: string, warn: (message: string) => void): void {
  const problem = problemOf(dataDir);
  if (problem === undefined) return;

  const ownDirectory = join(resolve(dataDir), "node-1");
  if (!existsSync(ownDirectory)) {
    throw new ConfigError("dataDir", `${problem}. To use this path anyway, first create the folder ${ownDirectory}`);
  }
  if (!holdsNodeLog(ownDirectory) || warnedOf.has(ownDirectory)) return;
  warnedOf.add(ownDirectory);
  warn(problem);
}

function problemOf(dataDir: string): string | undefined {
  if (dataDir === ":memory:") {
    return (
      'dataDir ":memory:" names a directory, in which the keys outlast this process. ' +
      'For a store in memory, leave out dataDir; for that directory, write "./:memory:"'
    );
  }

  const path = resolve(dataDir);
  const folder = path.split(sep).find((name) => OUTPUT_FOLDERS.includes(name));
  if (folder === undefined) return undefined;
  return (
    `dataDir ${JSON.stringify(path)} lies in ${folder}, which the next build deletes with all keys. ` +
    "Pass the absolute path of a directory outside it, and while the program is stopped, move any data there"
  );
}
