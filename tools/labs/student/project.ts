// The lab tester's `kvraft lab init`, which creates a student's project from the skeletons in tools/labs/project.

import { copyFileSync, existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { basename, dirname, join, resolve } from "node:path";
import { fileURLToPath } from "node:url";

import { InvalidArgumentError, shellWord } from "../../../runtime/index.js";
import { checkWritable } from "../../../sim/output/index.js";
import { packPackage } from "./tarball.js";

interface Manifest {
  readonly name: string;
  readonly version: string;
  readonly devDependencies?: Readonly<Record<string, string>>;
}

const FILES = [
  "raft.ts",
  "kv.ts",
  "configsrv.ts",
  "shardsrv.ts",
  "kvsrv.ts",
  "lock.ts",
  "rsm.ts",
  "kvrsm.ts",
  "shardgrp.ts",
  "shardctrler.ts",
  "shardkv.ts",
  "README.md",
];

const HANDOUTS = "tools/labs/project/handouts";

/** The last major version of TypeScript that can be called from JavaScript, as `compileProgram` does. */
const COMPILER = "^6.0.2";

/** Keeps the student's registry, which may be a private mirror, out of package-lock.json. */
const NPMRC = "omit-lockfile-registry-resolved=true\n";

const TSCONFIG = {
  compilerOptions: {
    target: "ES2023",
    lib: ["ES2023"],
    module: "NodeNext",
    types: ["node"],
    strict: true,
    noEmit: true,
    skipLibCheck: true,
  },
};

/**
 * Creates the project of a student and returns what to do next. The project holds its own copy of this package, so it
 * can be installed on any machine, and runs the same tests there.
 * @throws InvalidArgumentError if no folder is named, or the folder is not empty or not writable.
 */
export function createProject(folder: string | undefined): string {
  if (folder === undefined) throw new InvalidArgumentError("name the folder to create: kvraft lab init my-raft");
  const target = resolve(folder);
  checkWritable("the project's file", join(target, "package.json"));
  if (existsSync(target) && readdirSync(target).length > 0) {
    throw new InvalidArgumentError(`${folder} is not empty; name a folder that does not exist yet`);
  }
  const home = packageFolder();
  const own = readManifest(home);
  const tarball = `vendor/${own.name}-${own.version}.tgz`;
  const packed = packPackage(home);
  mkdirSync(join(target, "vendor"), { recursive: true });
  writeFileSync(join(target, tarball), packed);
  for (const file of FILES) {
    const text = readFileSync(join(home, "tools/labs/project", file), "utf8");
    writeFileSync(join(target, file), text.replace('"../index.js"', '"kvraft/labs"'));
  }
  mkdirSync(join(target, "handouts"));
  for (const page of readdirSync(join(home, HANDOUTS))) {
    copyFileSync(join(home, HANDOUTS, page), join(target, "handouts", page));
  }
  const manifest = {
    name: basename(target)
      .toLowerCase()
      .replaceAll(/[^\w.-]+/g, "-"),
    private: true,
    type: "module",
    scripts: { test: "kvraft lab 2A", check: "tsc" },
    devDependencies: {
      "@types/node": own.devDependencies?.["@types/node"],
      kvraft: `file:${tarball}`,
      typescript: COMPILER,
    },
  };
  writeFileSync(join(target, "package.json"), `${JSON.stringify(manifest, null, 2)}\n`);
  writeFileSync(join(target, "tsconfig.json"), `${JSON.stringify(TSCONFIG, null, 2)}\n`);
  mkdirSync(join(target, ".github/workflows"), { recursive: true });
  copyFileSync(join(home, "tools/labs/project/grade.yml"), join(target, ".github/workflows/grade.yml"));
  writeFileSync(join(target, ".npmrc"), NPMRC);
  writeFileSync(join(target, ".gitignore"), "node_modules/\nkvraft-lab/\n");
  return `Created ${folder}. Next:\n\n  cd ${shellWord(folder)}\n  npm install\n  npx kvraft lab 2A\n\nThen write your Raft in raft.ts; handouts/2A.md says how, and README.md lists all labs.`;
}

/** The folder of this package: above `tools/labs/`, or above `dist/`. */
function packageFolder(): string {
  let folder = dirname(fileURLToPath(import.meta.url));
  while (!existsSync(join(folder, "tools/labs/project/README.md"))) folder = dirname(folder);
  return folder;
}

function readManifest(folder: string): Manifest {
  return JSON.parse(readFileSync(join(folder, "package.json"), "utf8")) as Manifest;
}
