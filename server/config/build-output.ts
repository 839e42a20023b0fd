// Warns of a data directory inside a web framework's build output, which the next build deletes with all keys.

import { resolve, sep } from "node:path";

/** The output folders of Next.js, Nuxt, Nitro and SvelteKit. Names such as "dist" are too common to tell. */
const OUTPUT_FOLDERS = [".next", ".nuxt", ".output", ".svelte-kit"];

/** Hot reloading opens one store many times. */
const warnedOf = new Set<string>();

export function warnOfBuildOutput(dataDir: string, warn: (message: string) => void): void {
  const path = resolve(dataDir);
  const folder = path.split(sep).find((name) => OUTPUT_FOLDERS.includes(name));
  if (folder === undefined || warnedOf.has(path)) return;
  warnedOf.add(path);
  warn(
    `dataDir ${JSON.stringify(path)} lies in ${folder}, which the next build deletes with all keys. ` +
      "Stop the program, move the directory out of there, and pass its absolute path",
  );
}
