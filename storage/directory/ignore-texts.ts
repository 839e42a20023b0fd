// The texts of the `.gitignore` files that git-ignore.ts writes, and the paths that each text leaves visible to git.

import { join } from "node:path";

import { namesIn } from "./find-stores.js";

/** A data directory that has only this file counts as empty. */
export const IGNORE_FILE = ".gitignore";

const LOCK_PATTERN = "lock-[0-9]*-*.sock*";
/** A data directory has a `node-N` directory for each node, and that has a directory for each consensus group's log. */
const GROUP_PATTERNS = ["wal-*.log*", "snapshot-*.data*", "snapshot-*.snap*", "copy-of-*", "diverged*", "damaged-*"];
const NODE_PATTERNS = [
  IGNORE_FILE,
  "node.json*",
  "_reserve*",
  "damaged-*",
  ...GROUP_PATTERNS.map((name) => `*/${name}`),
];

// A file is recognized by its exact text, so a release that changes a list must still know the earlier one.
// The full file has two variants: one for a store, and a longer one for the directory of `kvraft cluster`.
const MINIMAL_PATTERNS = [LOCK_PATTERN, "/secret"];
const STORE_PATTERNS = [...MINIMAL_PATTERNS, `/${IGNORE_FILE}`, ...NODE_PATTERNS.map((name) => `/node-[0-9]*/${name}`)];
const CLUSTER_PATTERNS = [...STORE_PATTERNS, "/cluster.json", "/members.json", "/node-[0-9]*.json", "/node-[0-9]*.log"];

const HEADING = "# kvraft wrote this file. To commit the store, delete this file, and open the store once.";
export const MINIMAL_TEXT: string = ignoreFileText(
  "# kvraft wrote this file. It hides no data, so commit it with the store.",
  MINIMAL_PATTERNS,
);
export const STORE_TEXT: string = ignoreFileText(HEADING, STORE_PATTERNS);
export const CLUSTER_TEXT: string = ignoreFileText(HEADING, CLUSTER_PATTERNS);
export const RELEASE_0_5_TEXT: string = ignoreFileText(
  "# kvraft wrote this file, because its data does not belong in git.",
  ["*"],
);

/** A cluster with shards has a directory for each shard group. */
const SHARD_GROUP_DIRECTORY = /^g\d$/;

export const isFullText = (text: string): boolean => text === STORE_TEXT || text === CLUSTER_TEXT;

function ignoreFileText(heading: string, patterns: readonly string[]): string {
  return `${[heading, ...patterns].join("\n")}\n`;
}

/**
 * Returns the paths that an ignore file in `dataDir` with one of these texts does not hide. With `start`, such as
 * "/node-1", it searches only that subdirectory, and the paths are relative to it. A user's directory counts as one
 * path.
 */
export function visibleIn(dataDir: string, text: string, start = ""): string[] {
  // The first line is the heading, and the final newline leaves an empty last line.
  const patterns = text.split("\n").slice(1, -1).map(regExpOf);
  const visible: string[] = [];

  const search = (parent: string): void => {
    for (const name of namesIn(join(dataDir, parent))) {
      const path = `${parent}/${name}`;
      if (name === IGNORE_FILE || name === "lost+found" || patterns.some((pattern) => pattern.test(path))) continue;
      // A shard group has an ignore file of its own.
      if (text === CLUSTER_TEXT && parent === "" && SHARD_GROUP_DIRECTORY.test(name)) continue;

      // Descend only into `/node-N` and `/node-N/GROUP`, and only if that is a directory with files in it.
      const mustDescend = /^\/node-\d+(\/[^/]+)?$/.test(path) && namesIn(join(dataDir, path)).length > 0;
      if (mustDescend) {
        search(path);
      } else {
        visible.push(path);
      }
    }
  };
  search(start);

  const prefix = `${start}/`;
  return visible.map((path) => path.slice(prefix.length));
}

/** Converts one of the patterns above. The result matches paths that begin with a slash. */
function regExpOf(pattern: string): RegExp {
  const source = pattern.replaceAll(".", "\\.").replaceAll("*", "[^/]*");
  return new RegExp(`${pattern.startsWith("/") ? "^" : "/"}${source}$`);
}
