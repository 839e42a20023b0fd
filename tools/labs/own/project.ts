import { existsSync, mkdirSync, readdirSync, readFileSync, realpathSync, writeFileSync } from "node:fs";
import { basename, dirname, join, relative, resolve } from "node:path";
import { fileURLToPath } from "node:url";

import { InvalidArgumentError } from "../../../runtime/index.js";

interface Manifest {
  readonly name: string;
  readonly version: string;
  readonly dependencies?: Readonly<Record<string, string>>;
  readonly devDependencies?: Readonly<Record<string, string>>;
}

const FILES = ["raft.ts", "kv.ts", "README.md"];

/** The last major version that can be called from JavaScript, as `compileProgram` does. */
const COMPILER = "^6.0.2";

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
 * Creates the project of a student and returns what to do next.
 * @throws InvalidArgumentError where no folder is named, or it holds something already.
 */
export function createProject(folder: string | undefined): string {
  if (folder === undefined) throw new InvalidArgumentError("name the folder to create: kvraft lab init my-raft");
  const target = resolve(folder);
  if (existsSync(target) && readdirSync(target).length > 0) {
    throw new InvalidArgumentError(`${folder} is not empty; name a folder that does not exist yet`);
  }
  const home = packageFolder();
  const own = readManifest(home);
  mkdirSync(target, { recursive: true });
  for (const file of FILES) {
    const text = readFileSync(join(home, "tools/labs/project", file), "utf8");
    writeFileSync(join(target, file), text.replace('"../index.js"', '"kvraft/labs"'));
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
      kvraft: originOf(home, own, target),
      typescript: COMPILER,
    },
  };
  writeFileSync(join(target, "package.json"), `${JSON.stringify(manifest, null, 2)}\n`);
  writeFileSync(join(target, "tsconfig.json"), `${JSON.stringify(TSCONFIG, null, 2)}\n`);
  writeFileSync(join(target, ".gitignore"), "node_modules/\nkvraft-lab/\n");
  return `Created ${folder}. Next:\n\n  cd ${folder}\n  npm install\n  npx kvraft lab 2A\n\nThen write your Raft in raft.ts; README.md says how.`;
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

/**
 * Where the new project gets this package from: the same place as the project that it is installed in. That may be a
 * version in a registry, a tarball or a folder; npx installs into such a project too. A checkout is used as it is.
 */
function originOf(home: string, { name }: Manifest, target: string): string {
  const modules = dirname(home);
  const holder = dirname(modules);
  const isInstalled = basename(modules) === "node_modules" && existsSync(join(holder, "package.json"));
  const { dependencies, devDependencies } = isInstalled ? readManifest(holder) : ({} as Manifest);
  const origin = dependencies?.[name] ?? devDependencies?.[name] ?? `file:${home}`;
  if (!origin.startsWith("file:")) return origin;
  return `file:${relative(realpathSync(target), resolve(realpathSync(holder), origin.slice("file:".length)))}`;
}
