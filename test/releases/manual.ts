// A build's user docs: the README, the hand-written pages and the examples. They define what its programs may rely on.

import { readFileSync } from "node:fs";
import { join, relative, sep } from "node:path";

import type { Build } from "./build.js";

/** The generated API reference lists every name, and the other two are not for the authors of new programs. */
const OTHER_PAGES = /^docs\/(reference\/api\/|develop\/|reference\/deprecated\.md$)/;

/** Returns the text of each page, by paths such as "docs/use/node.md". */
export function pagesOf(build: Build): Map<string, string> {
  const files = [
    join(build.directory, "README.md"),
    ...build.files("docs", /\.md$/),
    ...build.files("examples", /\.md$/),
  ];
  return textsOf(build, files, OTHER_PAGES);
}

/** Returns the source of each example. Those in minimal/ are not in the package. */
export function examplesOf(build: Build): Map<string, string> {
  return textsOf(build, build.files("examples", /\.m?[jt]s$/), /^examples\/minimal\//);
}

function textsOf({ directory }: Build, files: readonly string[], excluded: RegExp): Map<string, string> {
  const paths = files.map((file) => relative(directory, file).replaceAll(sep, "/"));
  const kept = paths.filter((path) => !excluded.test(path));
  return new Map(kept.map((path) => [path, readFileSync(join(directory, path), "utf8")]));
}
