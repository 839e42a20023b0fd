// The releases of kvraft, and how to build them from the git history. The release tests and `bench --rival` run these
// builds.

import { execFile } from "node:child_process";
import { cpSync, existsSync, mkdirSync, readFileSync, renameSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";

const run = promisify(execFile);

export interface Release {
  /** The name in the manual. */
  readonly name: string;
  /** What `kvraft --version` prints. */
  readonly version: string;
  readonly commit: string;
  readonly dataFormat: number;
  /** The highest cluster version that the release supports; 0 if it cannot join a cluster with later releases. */
  readonly clusterVersion: number;
}

/** Every release, oldest first. The data of each must keep opening. */
export const RELEASES: readonly Release[] = [
  {
    name: "0.1.0 (format 1)",
    version: "0.1.0",
    commit: "39510c9d6decef7b8ae99769df3b24fc4f53e75a",
    dataFormat: 1,
    clusterVersion: 0,
  },
  {
    name: "0.1.0 (format 2)",
    version: "0.1.0",
    commit: "eee44109d20fd627d65f9cd331dd9c16552b1eee",
    dataFormat: 2,
    clusterVersion: 1,
  },
  {
    name: "0.2.0",
    version: "0.2.0",
    commit: "1fe86d6db046e2c5174c72de70bf8e95b002b2f9",
    dataFormat: 2,
    clusterVersion: 2,
  },
  {
    name: "0.3.0",
    version: "0.3.0",
    commit: "304688cb2202d94b747a0ef23c1045a9d91faf76",
    dataFormat: 2,
    clusterVersion: 3,
  },
  {
    name: "0.4.0",
    version: "0.4.0",
    commit: "1f1e1b2d1c802cb0ca59f2a7d4b20acc4ee8c87b",
    dataFormat: 2,
    clusterVersion: 4,
  },
  {
    name: "0.5.0",
    version: "0.5.0",
    commit: "33f65ce9117580859fb071a5b90f27a369038a8a",
    dataFormat: 2,
    clusterVersion: 4,
  },
  {
    name: "0.6.0",
    version: "0.6.0",
    commit: "913a24b7604ec4b682f8de8b1df4550cd119c4bf",
    dataFormat: 2,
    clusterVersion: 4,
  },
  {
    name: "0.7.0",
    version: "0.7.0",
    commit: "fadaedd454a890b0a1d57eec02c1c3ad438d2b17",
    dataFormat: 2,
    clusterVersion: 4,
  },
  {
    name: "0.8.0",
    version: "0.8.0",
    commit: "5ea2f4b15d5b97e29621fede3c6405f3770d3bb1",
    dataFormat: 2,
    clusterVersion: 4,
  },
  {
    name: "0.9.0",
    version: "0.9.0",
    commit: "3b3ce7b047a75d624ec8ba973fd74fb8fdeb7dba",
    dataFormat: 2,
    clusterVersion: 4,
  },
  {
    name: "0.10.0",
    version: "0.10.0",
    commit: "a07a696692d161a5243ff309d6e0d5d4192cdcab",
    dataFormat: 2,
    clusterVersion: 5,
  },
  {
    name: "0.11.0",
    version: "0.11.0",
    commit: "d8b32fa649d84d28d5e669778587905c7ca6840a",
    dataFormat: 2,
    clusterVersion: 6,
  },
  {
    name: "0.12.0",
    version: "0.12.0",
    commit: "91a6f58c70da5e867bffe8113395ca6b37a2d73b",
    dataFormat: 2,
    clusterVersion: 6,
  },
  {
    name: "0.13.0",
    version: "0.13.0",
    commit: "6f41a76ec27ef5642393b3555e990a2b6017ff0d",
    dataFormat: 2,
    clusterVersion: 6,
  },
  {
    name: "0.14.0",
    version: "0.14.0",
    commit: "82ee2185b7c2852ed539170c42c308b8538ceb93",
    dataFormat: 2,
    clusterVersion: 6,
  },
  {
    name: "0.15.0",
    version: "0.15.0",
    commit: "0aa89db2f9bf59414f1a0ebcd0b4a9fb6c0db501",
    dataFormat: 2,
    clusterVersion: 6,
  },
];

/** The releases with the current data format, which the benchmarks can run. Their versions are distinct. */
export const COMPATIBLE_RELEASES: readonly Release[] = RELEASES.filter(({ clusterVersion }) => clusterVersion > 0);

/** Returns the folder that caches a release's build, in the clone at `root`. */
export function releaseDirectory(root: string, { commit }: Release): string {
  return join(root, "build/releases", commit);
}

/**
 * Builds a release in the clone at `root` unless it is cached, and returns its folder. A build may need the npm
 * registry.
 */
export async function buildRelease(root: string, release: Release): Promise<string> {
  const { name, commit } = release;
  const directory = releaseDirectory(root, release);
  if (existsSync(directory)) return directory;
  await run("git", ["cat-file", "-e", `${commit}^{commit}`], { cwd: root }).catch((cause: unknown) => {
    const advice = "in a shallow clone, run `git fetch --unshallow`; without a clone, use `git clone`";
    throw new Error(`release ${name} is not in the git history of ${root}; ${advice}`, { cause });
  });
  console.error(`building release ${name} ...`);
  // The rename at the end keeps an interrupted build out of the cache.
  const cwd = `${directory}.partial`;
  rmSync(cwd, { recursive: true, force: true });
  mkdirSync(cwd, { recursive: true });
  await run("git", ["archive", "--output", join(cwd, "sources.tar"), commit], { cwd: root });
  await run("tar", ["-xf", "sources.tar"], { cwd });
  skipTypeCheck(cwd);
  await withPackages(root, cwd, () => run("npm", ["run", "build"], { cwd }));
  // With its build script beside it, the `kvraft` command would look for changed sources at every start.
  for (const file of ["sources.tar", "compile.mjs", "scripts/build.mjs"]) rmSync(join(cwd, file), { force: true });
  renameSync(cwd, directory);
  return directory;
}

/** A release has passed its type check, which would take most of the time of its build. */
function skipTypeCheck(directory: string): void {
  const file = join(directory, "tsconfig.json");
  writeFileSync(file, readFileSync(file, "utf8").replace('"compilerOptions": {', '$& "noCheck": true,'));
}

/**
 * Runs `build` with the packages that the release in `cwd` locks. They come from the clone if that has the same
 * versions.
 */
async function withPackages(root: string, cwd: string, build: () => Promise<unknown>): Promise<void> {
  const inClone = lockedPackages(root);
  const needed = [...lockedPackages(cwd)];
  const { devDependencies = {} } = JSON.parse(readFileSync(join(cwd, "package.json"), "utf8")) as Manifest;
  const isInClone = ([path, { version, dev }]: [string, LockedPackage]): boolean => {
    if (inClone.get(path)?.version === version) return true;
    // If another version takes the place of a tool's dependency, npm moves that dependency into the tool's own folder.
    const isIndirect = dev === true && !(path.replace("node_modules/", "") in devDependencies);
    return isIndirect && [...inClone].some(([nested, its]) => nested.endsWith(`/${path}`) && its.version === version);
  };
  if (!needed.every(isInClone)) {
    await run("npm", ["ci", "--include=dev", "--ignore-scripts", "--no-audit", "--no-fund"], { cwd });
    await build();
    return;
  }
  const link = join(cwd, "node_modules");
  symlinkSync(join(root, "node_modules"), link, "junction");
  await build();
  // The cached build gets copies of what it needs at run time, because the clone's packages may change later.
  rmSync(link);
  for (const [path, { dev }] of needed) {
    if (!dev && existsSync(join(root, path))) cpSync(join(root, path), join(cwd, path), { recursive: true });
  }
}

interface Manifest {
  readonly devDependencies?: Readonly<Record<string, string>>;
}

interface LockedPackage {
  readonly version: string;
  readonly dev?: boolean;
}

/** Returns the dependencies in a folder's lock file, by paths such as "node_modules/commander". */
function lockedPackages(directory: string): Map<string, LockedPackage> {
  const text = readFileSync(join(directory, "package-lock.json"), "utf8");
  const { packages } = JSON.parse(text) as { packages: Record<string, LockedPackage> };
  return new Map(Object.entries(packages).filter(([path]) => path !== ""));
}
