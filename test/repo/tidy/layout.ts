import { posix } from "node:path";

import { INLINED } from "../../../scripts/package-layout.mjs";
import type { SourceFile, Tree } from "./tree.js";

/**
 * The modules, each with the modules of lower layers that it may import. `raft/core` is a separate module inside
 * `raft`, so that the pure core cannot reach the network. Add every new module here.
 */
const LAYERS: Readonly<Record<string, readonly string[]>> = {
  runtime: [],
  labrpc: ["runtime"],
  transport: ["runtime", "labrpc"],
  storage: ["runtime"],
  "consensus/core": ["runtime", "storage"],
  consensus: ["runtime", "labrpc", "storage", "consensus/core"],
  "raft/core": ["runtime", "consensus/core"],
  raft: ["runtime", "labrpc", "consensus", "raft/core"],
  "paxos/core": ["runtime", "storage", "consensus/core"],
  "paxos/registers": ["runtime", "labrpc", "storage", "consensus"],
  paxos: ["runtime", "labrpc", "storage", "consensus", "paxos/core", "paxos/registers"],
  service: ["runtime", "labrpc", "storage", "consensus", "raft"],
  kvraft: ["runtime", "labrpc", "consensus", "service"],
  shards: ["runtime", "labrpc", "service", "kvraft"],
  queue: ["runtime", "kvraft"],
  adapters: ["runtime", "kvraft", "server"],
  sim: ["runtime", "labrpc", "storage", "consensus", "raft", "service", "kvraft", "shards"],
  "sim/output": ["runtime"],
  "tools/sweep": [
    "runtime",
    "labrpc",
    "consensus",
    "raft",
    "paxos",
    "service",
    "kvraft",
    "storage",
    "sim",
    "transport",
    "etcd",
    "shards",
  ],
  "tools/visualizer": ["runtime", "storage", "raft", "kvraft", "shards", "sim", "sim/output", "tools/sweep"],
  "testing/network": ["runtime", "sim"],
  "testing/services": ["", "runtime", "kvraft", "queue", "adapters", "sim", "server", "testing/network"],
  testing: [
    "runtime",
    "labrpc",
    "raft",
    "paxos",
    "service",
    "kvraft",
    "sim",
    "sim/output",
    "testing/network",
    "testing/services",
  ],
  "tools/timeout": [],
  "tools/labs": [
    "tools/timeout",
    "runtime",
    "labrpc",
    "storage",
    "consensus",
    "raft",
    "paxos",
    "service",
    "kvraft",
    "shards",
    "sim",
    "sim/output",
    "tools/sweep",
  ],
  "tools/sweep/runner": ["sim", "tools/timeout", "tools/sweep", "tools/sweep/nodes", "tools/sweep/fleet"],
  etcd: ["runtime", "labrpc", "transport", "consensus", "service", "kvraft"],
  server: [
    "etcd",
    "shards",
    "runtime",
    "labrpc",
    "transport",
    "consensus",
    "raft",
    "paxos",
    "service",
    "kvraft",
    "storage",
  ],
  /** The live page that a node serves; it looks like the visualizer's. */
  scripts: [],
  "tools/dashboard": ["server", "tools/visualizer"],
  /** Whole nodes in virtual time. */
  "tools/sweep/nodes": ["runtime", "consensus", "service", "kvraft", "sim", "tools/sweep", "server"],
  /** Several clusters of whole nodes, with an operator and programs. */
  "tools/sweep/fleet": [
    "runtime",
    "storage",
    "labrpc",
    "kvraft",
    "shards",
    "sim",
    "transport",
    "etcd",
    "server",
    "tools/sweep",
    "tools/sweep/nodes",
  ],
  "tools/demo": ["runtime", "service", "sim", "tools/sweep", "tools/visualizer"],
  "tools/cli": [
    "queue",
    "runtime",
    "labrpc",
    "transport",
    "service",
    "kvraft",
    "shards",
    "storage",
    "sim",
    "tools/sweep",
    "tools/sweep/runner",
    "tools/sweep/fleet",
    "tools/visualizer",
    "tools/labs",
    "server",
  ],
  /** These two import only the package's public paths. */
  examples: [],
  "examples/minimal": [],
  /** Starts real processes for the tests and the benchmarks. */
  "tools/launcher": ["server"],
  /** The package's main entry point: index.ts at the top. */
  "": ["runtime", "labrpc", "raft", "paxos", "service", "kvraft", "sim"],
  get bench() {
    return Object.keys(LAYERS).filter((module) => module !== "bench");
  },
  get test() {
    return Object.keys(LAYERS).filter((module) => module !== "test" && module !== "bench");
  },
};

/**
 * The published modules that other modules import. Their index.ts is for users, and their internal.ts for this
 * repository.
 */
const HAS_INTERNAL_ENTRY = new Set(["labrpc", "raft", "paxos", "service", "kvraft", "shards", "sim", "server"]);

/** These programs import single files, so that their bundles stay small. */
const MAY_IMPORT_ANY_FILE = new Set(["tools/cli", "tools/dashboard"]);

export function moduleOf(path: string): string | undefined {
  let folder = posix.dirname(path);
  while (folder !== "." && !(folder in LAYERS)) folder = posix.dirname(folder);
  if (folder !== ".") return folder;
  if (path.includes("/")) return undefined;
  return path.startsWith("vitest.") ? "test" : "";
}

/** Each import stays in its module or goes to a lower layer, and enters that module through its entry point. */
export function layerProblems(tree: Tree): string[] {
  const problems: string[] = [];
  for (const file of tree.values()) {
    const module = moduleOf(file.path);
    if (module === undefined) {
      problems.push(`${file.path}: is in no known module; add the module to LAYERS in test/repo/tidy/layout.ts`);
      continue;
    }
    for (const { target, line } of file.imports) {
      if (target === undefined) continue;
      const other = moduleOf(target);
      if (other === undefined || other === module) continue;
      const where = `${file.path}:${line}`;
      const entry = entryPointOf(other, module);
      if (!(LAYERS[module] as readonly string[]).includes(other)) {
        problems.push(`${where}: ${nameOf(module)} must not import ${nameOf(other)} (${target})`);
      } else if (target !== entry && !mayBypassEntryPoint(module, other, target)) {
        problems.push(`${where}: import ${nameOf(other)} through ${entry}, not ${target}`);
      }
    }
  }
  return problems;
}

/** The top index.ts imports index.ts files, so that it can only re-export names that are published already. */
function entryPointOf(module: string, importer: string): string {
  return posix.join(module, HAS_INTERNAL_ENTRY.has(module) && importer !== "" ? "internal.ts" : "index.ts");
}

function mayBypassEntryPoint(importer: string, module: string, target: string): boolean {
  if (importer === "bench" && module === "test") return target.startsWith("test/harness/");
  if (importer === "test" || importer === "bench") return true;
  // Its declarations need Node's types, so the entry point leaves it out.
  if (target === "runtime/retrying-fs.ts") return true;
  // The lab tester compiles raft/ and the entry point as CommonJS, which has no `import.meta`.
  if (target === "runtime/cron.ts") return true;
  // Through the entry point, every program and web page would load their libraries.
  if (target.startsWith("runtime/input/")) return true;
  // The sweep runs etcd's services without their sockets, which the entry point would load.
  if (importer === "tools/sweep" && module === "etcd") return !/^etcd\/(wire\/|front\.|index\.)/.test(target);
  // A lab loads only what it tests. The entry points would add the disk's code, the recorder and every store.
  if (target === "storage/contract.ts") return true;
  if (importer === "tools/labs" && module === "sim") return target !== "sim/index.ts";
  if (importer === "tools/labs" && target === "tools/sweep/plan/random.ts") return true;
  // A simulated program gets the published names.
  if (importer === "testing/services") return module === "adapters" || target === "server/index.ts";
  // A fleet calls them through a port of its own.
  if (importer === "tools/sweep/fleet" && module === "etcd") return true;
  return MAY_IMPORT_ANY_FILE.has(importer) && target !== posix.join(module, "index.ts");
}

function nameOf(module: string): string {
  return module === "" ? "the top folder" : `${module}/`;
}

/**
 * Keeps the order inside a folder. Its parts are its subfolders and its own files. The first column of the table in
 * its README lists them, lowest first, and no part may import a later one. A file that is listed by itself has that
 * place instead of its folder's.
 */
export function orderProblems(tree: Tree, folder: string, readme: string): string[] {
  const firstColumn = (readme.match(/^\|[^|]+/gm) ?? []).join("");
  const parts = Array.from(firstColumn.matchAll(/`([^`]+)`/g), ([, name]) => `${folder}/${name}`);
  const rankOf = (path: string): number =>
    parts.includes(path) ? parts.indexOf(path) : parts.findIndex((part) => path.startsWith(part));
  const files = [...tree.values()].filter(({ path }) => path.startsWith(`${folder}/`));
  const gone = parts.filter((part) => !files.some(({ path }) => path.startsWith(part)));
  const problems = gone.map((part) => `${folder}/README.md: lists ${part}, which does not exist`);
  for (const { path, imports } of files) {
    const rank = rankOf(path);
    if (rank < 0) {
      problems.push(`${path}: is in no known part; add the part to ${folder}/README.md`);
      continue;
    }
    for (const { target, line } of imports) {
      if (target === undefined || rankOf(target) <= rank) continue;
      problems.push(`${path}:${line}: must not import ${target}, which comes later in ${folder}/README.md`);
    }
  }
  return problems;
}

/** Reports import cycles, including type-only ones: the files of a cycle can only be understood and loaded together. */
export function cycleProblems(tree: Tree): string[] {
  const problems: string[] = [];
  const done = new Set<string>();
  const path: string[] = [];
  const visit = (file: SourceFile): void => {
    const start = path.indexOf(file.path);
    if (start >= 0) {
      problems.push(`import cycle: ${[...path.slice(start), file.path].join(" -> ")}`);
      return;
    }
    if (done.has(file.path)) return;
    path.push(file.path);
    for (const target of targetsOf(file)) visit(tree.get(target) as SourceFile);
    path.pop();
    done.add(file.path);
  };
  for (const file of tree.values()) visit(file);
  return problems;
}

/** Every file must be an entry point or be imported by one, directly or transitively. */
export function reachProblems(tree: Tree, entries: readonly string[]): string[] {
  const problems: string[] = [];
  const reached = new Set<string>();
  const queue: string[] = [];
  const reach = (path: string): void => {
    if (!reached.has(path)) queue.push(path);
    reached.add(path);
  };
  for (const entry of entries) {
    if (tree.has(entry)) {
      reach(entry);
    } else {
      problems.push(`${entry}: is named as an entry, but does not exist`);
    }
  }
  for (let path = queue.pop(); path !== undefined; path = queue.pop()) {
    for (const target of targetsOf(tree.get(path) as SourceFile)) reach(target);
  }
  for (const path of tree.keys()) {
    if (!reached.has(path)) problems.push(`${path}: nothing reaches it; import it or delete it`);
  }
  return problems;
}

function targetsOf(file: SourceFile): Set<string> {
  const targets = new Set<string>();
  for (const { target } of file.imports) if (target !== undefined) targets.add(target);
  return targets;
}

interface Manifest {
  readonly files?: readonly string[];
  readonly exports: Readonly<Record<string, string | { readonly types: { readonly default: string } }>>;
  readonly bin?: Readonly<Record<string, string>>;
  readonly scripts: Readonly<Record<string, string>>;
  readonly dependencies?: Readonly<Record<string, string>>;
  readonly devDependencies?: Readonly<Record<string, string>>;
}

/**
 * Lists the entry points: exports, bin, scripts, tests, configuration files, pages, and sources that ship uncompiled.
 */
export function entriesOf(manifest: Manifest, paths: readonly string[]): string[] {
  const built = [
    ...Object.values(manifest.exports).map((entry) => (typeof entry === "string" ? entry : entry.types.default)),
  ];
  built.push(...Object.values(manifest.bin ?? {}));
  for (const script of Object.values(manifest.scripts)) built.push(...(script.match(/[\w./-]+\.[jt]s\b/g) ?? []));
  const entries = new Set<string>();
  for (const path of built) {
    if (/\.[jt]s$/.test(path)) {
      entries.add(
        posix
          .normalize(path)
          .replace(/^(dist|build)\//, "")
          .replace(/\.(js|d\.ts)$/, ".ts"),
      );
    }
  }
  const shipped = (path: string): boolean => (manifest.files ?? []).some((folder) => path.startsWith(`${folder}/`));
  for (const path of paths) if (shipped(path)) entries.add(path);
  for (const path of paths) {
    if (/\.(test|browser|judge|release|record|config)\.ts$|\/(page|dashboard)\/main\.ts$/.test(path)) entries.add(path);
  }
  return [...entries];
}

/** Relative imports name an existing file and end in .js; others are Node's, or packages that package.json names. */
export function specifierProblems(tree: Tree, manifest: Manifest): string[] {
  const problems: string[] = [];
  const runtimePackages = [...Object.keys(manifest.dependencies ?? {}), ...INLINED];
  const allPackages = ["kvraft", ...runtimePackages, ...Object.keys(manifest.devDependencies ?? {})];
  for (const file of tree.values()) {
    const forDevelopment = /^(test|bench|scripts)\/|^[^/]+\.config\.ts$/.test(file.path);
    const packages = forDevelopment ? allPackages : file.path.startsWith("examples/") ? ["kvraft"] : runtimePackages;
    for (const { specifier, target, line, isUrl } of file.imports) {
      const where = `${file.path}:${line}`;
      // The build's own scripts run uncompiled.
      if (forDevelopment && specifier.endsWith(".mjs")) continue;
      if (specifier.startsWith(".")) {
        if (!specifier.endsWith(".js") && !isUrl) {
          problems.push(`${where}: write "${specifier}" with its ending .js`);
        } else if (target === undefined) {
          problems.push(`${where}: there is no file for "${specifier}"`);
        }
      } else if (!specifier.startsWith("node:") && !packages.some((name) => isIn(specifier, name))) {
        problems.push(`${where}: "${specifier}" is not among the ${forDevelopment ? "" : "runtime "}dependencies`);
      }
    }
  }
  return problems;
}

function isIn(specifier: string, packageName: string): boolean {
  return specifier === packageName || specifier.startsWith(`${packageName}/`);
}
