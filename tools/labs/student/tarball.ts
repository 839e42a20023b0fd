// Part of the lab tester. Packs this package into an npm tarball, which `kvraft lab init` puts into a student's
// project.
//
// `npm pack` cannot do this. In an installed package it runs lifecycle scripts that are not shipped, and in a checkout
// it rebuilds dist/ under the running program. The archive is plain ustar without times or owners, so equal files give
// equal bytes.
import { execFileSync } from "node:child_process";
import { existsSync, mkdtempSync, readdirSync, readFileSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, posix } from "node:path";
import { gzipSync } from "node:zlib";

import { createTar } from "nanotar";

import { assert } from "../../../runtime/index.js";
import * as retrying from "../../../runtime/retrying-fs.js";

/**
 * The files and folders that a student needs: the program, the skeletons, the lessons, the manual, and the examples
 * that the manual takes from the installed package.
 */
const PACKED = [
  "LICENSE",
  "README.md",
  "kvraft.cjs",
  "dist/bundle",
  "dist/tools/visualizer/page.html",
  "docs",
  "examples/fakes",
  "examples/lessons",
  "examples/partition.ts",
  "examples/paxos-groups",
  "examples/shop",
  "examples/wallet",
  "tools/labs/project",
];

const MANUAL_PAGE = /^(README|docs\/.*)\.md$/;
const RELATIVE_LINK = /\[([^[\]]+)\]\(([\w./-]+)(?:#[\w-]*)?\)/g;

/** Only a checkout has this file. */
const DECLARATIONS_CONFIG = "scripts/tsconfig.build.json";

/** `createTar` would cut off a longer path. */
const MAX_PATH_BYTES = 100;

type File = readonly [path: string, content: Buffer];

/**
 * Returns the gzipped tarball of the package in the folder `home`, which may be an installed package or a built
 * checkout.
 */
export function packPackage(home: string): Buffer {
  const files = new Map([manifestOf(home), ...PACKED.flatMap((path) => readTree(home, path)), ...declarationsOf(home)]);
  for (const [path, content] of files) {
    if (MANUAL_PAGE.test(path)) files.set(path, withoutDeadLinks(path, content, files));
  }
  const entries = [...files].map(([path, data]) => {
    const name = `package/${path}`;
    assert(Buffer.byteLength(name) <= MAX_PATH_BYTES, () => `the path ${name} is too long for a tarball`);
    return { name, data };
  });
  return gzipSync(createTar(entries, { attrs: { mode: "644", uid: 0, gid: 0, mtime: 0 } }));
}

/** Turns a page's links into text if the tarball lacks their targets, such as the sources and most examples. */
function withoutDeadLinks(page: string, content: Buffer, files: ReadonlyMap<string, Buffer>): Buffer {
  const replace = (link: string, text: string, target: string): string =>
    files.has(posix.join(posix.dirname(page), target)) ? link : text;
  return Buffer.from(content.toString().replaceAll(RELATIVE_LINK, replace));
}

/** Returns package.json without its scripts, which need a checkout. */
function manifestOf(home: string): File {
  const { scripts: _, ...manifest } = JSON.parse(readFileSync(join(home, "package.json"), "utf8")) as {
    scripts?: unknown;
  };
  return ["package.json", Buffer.from(`${JSON.stringify(manifest, null, 2)}\n`)];
}

/** Reads a file, or all files below a folder in the order of their names. */
function readTree(root: string, path: string): File[] {
  const full = join(root, path);
  if (!statSync(full).isDirectory()) return [[path, readFileSync(full)]];
  const names = readdirSync(full).sort();
  return names.flatMap((name) => readTree(root, posix.join(path, name)));
}

/** Returns the type declarations. A checkout generates them, because its incremental build has none or stale ones. */
function declarationsOf(home: string): File[] {
  if (!existsSync(join(home, DECLARATIONS_CONFIG))) {
    return readTree(home, "dist").filter(([path]) => path.endsWith(".d.ts"));
  }
  const folder = mkdtempSync(join(tmpdir(), "kvraft-types-"));
  try {
    const tsc = ["node_modules/typescript/bin/tsc", "-p", DECLARATIONS_CONFIG, "--noCheck"];
    execFileSync(process.execPath, [...tsc, "--outDir", join(folder, "dist")], { cwd: home });
    return readTree(folder, "dist");
  } finally {
    retrying.rmSync(folder, { recursive: true, force: true });
  }
}
