import { cpSync, existsSync, mkdirSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";

import { getOrMake } from "../../runtime/index.js";
import { changedSources, transpile } from "./apply.js";
import { needsBuiltTree, type BuiltTree } from "./built-tree.js";
import { inChild, type Answer } from "./child.js";
import { COURSE_JOB } from "./course-checks.js";
import type { Mutant } from "./mutant.js";
import type { Job, Page } from "./job.js";

export type CheckName = Job["kind"];

const MISSING_NAME = /\b(ReferenceError|SyntaxError)\b| is not defined\b/;

export interface Finding extends Answer {
  readonly check: CheckName;
  /** The text that the failure must contain, if the check is a lab. */
  readonly rule?: string;
  /** The maximum number of runs that the check was allowed. */
  readonly budget: number;
  /** If the check caught the mutant: the result of the same seed or test without the bug. */
  readonly control?: Answer;
  readonly ms: number;
}

export interface Report {
  readonly mutant: Mutant;
  readonly findings: readonly Finding[];
  readonly ms: number;
}

export interface Tools {
  /** The project root, which holds the sources. */
  readonly root: string;
  /** The compiled tree. */
  readonly compiled: string;
  /** The directory for copies of the compiled tree. */
  readonly scratch: string;
  readonly builtTree: BuiltTree;
  /** Overrides each mutant's seed budget for the sweep. */
  readonly seeds: number | undefined;
  readonly firstSeed: number;
  /** The directory for a visualizer page of each mutant that the sweep catches, and the page template. */
  readonly pages?: { readonly folder: string; readonly template: string } | undefined;
}

/**
 * Runs each check that the mutant names. A catch is repeated without the bug, because it proves nothing if that fails
 * too.
 */
export async function examine(mutant: Mutant, tools: Tools): Promise<Report> {
  const begun = performance.now();
  const changed = changedSources(mutant, (file) => readFileSync(join(tools.root, file), "utf8"));
  const copy = join(tools.scratch, mutant.name);
  const findings: Finding[] = [];
  try {
    for (const job of jobsOf(mutant, changed, tools)) {
      const start = performance.now();
      // Test files get the bug from the job. The other checks run a compiled copy.
      if (job.kind !== "script" && !existsSync(copy)) makeCopy(tools.compiled, copy, changed);
      const answer = await runJob(job.kind === "script" ? tools.compiled : copy, job, tools);
      // Any check notices a crash on a missing name, so that proves nothing.
      const caught = answer.caught && !MISSING_NAME.test(answer.detail);
      const control = caught ? { control: await runControl(controlOf(job, answer), tools) } : {};
      const budget = job.kind === "script" ? job.files.length : job.runs;
      const rule = job.kind === "lab" ? { rule: job.rule } : {};
      findings.push({ ...answer, caught, ...control, ...rule, check: job.kind, budget, ms: performance.now() - start });
    }
  } finally {
    rmSync(copy, { recursive: true, force: true });
  }
  return { mutant, findings, ms: performance.now() - begun };
}

function runJob(compiled: string, job: Job, { builtTree }: Tools): Promise<Answer> {
  const isBuilt = job.kind === "script" && job.files.some(needsBuiltTree);
  return isBuilt ? builtTree.run(compiled, job) : inChild(compiled, job);
}

/** Returns a job for each check that the mutant names, the cheapest first. */
function jobsOf(mutant: Mutant, sources: ReadonlyMap<string, string>, tools: Tools): Job[] {
  const { root, firstSeed } = tools;
  const { engine = "raft", lab, course, scripts, plan, power, registers, scenario, steps } = mutant;
  const jobs: Job[] = [];
  if (lab !== undefined) jobs.push({ kind: "lab", firstSeed, runs: 1, ...lab });
  if (course) jobs.push(COURSE_JOB);
  if (scripts !== undefined) {
    const cache = join(tools.scratch, "module cache");
    const changed = [...sources].map(([file, text]) => [join(root, file), text] as const);
    jobs.push({ kind: "script", root, files: scripts, title: mutant.title, changed, cache });
  }
  if (plan !== undefined) jobs.push({ kind: "plan", file: planFile(root, plan), runs: 1 });
  if (power !== undefined) jobs.push({ kind: "power", firstSeed, shape: "mixed", syncErrorRate: 0, ...power });
  for (const kind of ["sweep", "blackBox"] as const) {
    if (mutant[kind] === undefined) continue;
    const runs = tools.seeds ?? mutant[kind];
    const page = kind === "sweep" ? pageOf(mutant, tools) : {};
    jobs.push({ kind, engine, firstSeed, runs, steps, ...(scenario && { scenario }), ...page });
  }
  if (registers !== undefined) jobs.push({ kind: "registers", firstSeed, runs: tools.seeds ?? registers });
  return jobs;
}

export function planFile(root: string, name: string): string {
  return join(root, "test/tools/sweep/regressions", `${name}.json`);
}

/** Returns a job that repeats only the test or seed that caught a mutant, on the unchanged sources. */
function controlOf(job: Job, { test, seed }: Answer): Job {
  if (job.kind === "script") return { ...job, changed: [], files: test ? [test.file] : job.files, only: test?.name };
  if (job.kind === "plan") return job;
  return { ...job, firstSeed: seed, runs: 1, ...("page" in job && { page: undefined }) };
}

/** The controls that have begun. Many mutants are caught by the same test or seed, which need pass only once. */
const controls = new Map<string, Promise<Answer>>();

function runControl(job: Job, tools: Tools): Promise<Answer> {
  const { compiled } = tools;
  return getOrMake(controls, JSON.stringify([compiled, job]), () => runJob(compiled, job, tools));
}

function pageOf({ name, bug }: Mutant, { pages }: Tools): { page?: Page } {
  if (pages === undefined) return {};
  const { folder, template } = pages;
  return { page: { file: join(folder, `${name}.html`), template, title: `${name}: ${bug}` } };
}

/** Copies the compiled tree to `folder`, with the bug in it. */
function makeCopy(compiled: string, folder: string, changed: ReadonlyMap<string, string>): void {
  cpSync(compiled, folder, { recursive: true });
  for (const [file, text] of changed) {
    const place = join(folder, jsName(file));
    // Only test files use the command line, so the worker has no copy of it.
    mkdirSync(dirname(place), { recursive: true });
    writeFileSync(place, transpile(file, text));
  }
}

/** Selects the files that the worker needs: everything except unrelated tests. */
const FOLDERS = [
  "runtime",
  "labrpc",
  "transport",
  "consensus",
  "raft",
  "paxos",
  "service",
  "kvraft",
  "etcd",
  "shards",
  "sim",
  "storage",
  "server",
  "tools/labs",
  "tools/sweep",
  "tools/timeout",
  "tools/visualizer",
  "test/storage",
  "test/paxos/registers-sweep",
  "test/harness/labs",
  "test/harness/runner",
  "test/mutants",
];

/** Compiles the sources into `scratch`, which also holds the copies and can resolve the project's packages. */
export function compileTree(root: string, scratch: string): string {
  symlinkSync(join(root, "node_modules"), join(scratch, "node_modules"), "dir");
  writeFileSync(join(scratch, "package.json"), '{ "type": "module" }');
  const compiled = join(scratch, "as shipped");
  for (const folder of FOLDERS) {
    for (const name of readdirSync(join(root, folder), { recursive: true, encoding: "utf8" })) {
      if (!name.endsWith(".ts") || name.endsWith(".test.ts")) continue;
      const file = join(folder, name);
      const target = join(compiled, jsName(file));
      mkdirSync(dirname(target), { recursive: true });
      writeFileSync(target, transpile(file, readFileSync(join(root, file), "utf8")));
    }
  }
  return compiled;
}

const jsName = (file: string): string => file.replace(/\.ts$/, ".js");
