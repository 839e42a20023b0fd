// `kvraft sweep`, the command line of the deterministic simulation tests in tools/sweep. Each seed generates a plan: a
// cluster, its clients' operations and its faults. The command runs many seeds and checks their invariants, replays one
// run (--replay), or reduces a failing plan to a smaller one that still fails (--shrink).
//
// By default a run simulates only the consensus engine, its storage and the key/value store. --nodes simulates whole
// server nodes, with their transport too. Observers follow a run's events to check it, and must not influence it.

import { execFileSync } from "node:child_process";
import { existsSync } from "node:fs";
import { availableParallelism } from "node:os";
import { join, resolve } from "node:path";
import { fileURLToPath } from "node:url";

import type { Command } from "commander";

import {
  boolean,
  counted,
  integer,
  InvalidArgumentError,
  KvraftError,
  nonEmpty,
  oneOf,
  setting,
  shell,
} from "../../../runtime/index.js";
import { readTextFile } from "../../../runtime/input/files.js";
import * as retrying from "../../../runtime/retrying-fs.js";
import type { Resolved } from "../../../runtime/index.js";
import { checkWritable, recordLines, recordPlan, writeInspector, writeText } from "../../visualizer/index.js";
import { ENGINE_NAMES, testOfPlan, type Outcome, type Plan } from "../../sweep/index.js";
import { checkPlanRun, planOf, programOf, shrinkPlan, sweep, SWEEP_MODES } from "../../sweep/runner/index.js";
import { addCommand, readFlags } from "../command.js";
import { interruptible } from "../interruption.js";
import { Exit, type Outside } from "../outside.js";
import { saveAsPage, saveResults, makeFolder, readPlan, seedOf, writePage, writePlan } from "./files.js";
import type * as FleetModule from "./fleet.js";
import { codeLines, coverageLines, describePlan, describeStop, describeSweep } from "./format.js";
import { failureLine, faultLines, describeSavedFailure, replayCommand, verdictLine } from "./format.js";
import { checkModes } from "./modes.js";
import { Progress } from "./progress.js";
import { parseSeedList } from "./seed-list.js";

const MAX_SEEDS = 1e9;
const MAX_WORKERS = 256;
/** A run counts as stuck after this long. A normal one takes milliseconds. */
const STUCK_MS = 60_000;
const SEEDS_A_DAY = 1e6;

const sweepFlags = {
  engine: setting(oneOf(ENGINE_NAMES), "raft", "<name>", "consensus algorithm"),
  nodes: setting(boolean, false, "", "run whole nodes over simulated connections; takes about four times as long"),
  shards: setting(boolean, false, "", "run sharded stores whose shards move between groups"),
  fleet: setting(boolean, false, "", "run several clusters on reused machines, with an operator who changes them"),
  seeds: setting(integer(1, MAX_SEEDS), 1000, "<number>", "number of seeds"),
  from: setting(integer(0, Number.MAX_SAFE_INTEGER - MAX_SEEDS), 1, "<seed>", "first seed"),
  today: setting(boolean, false, "", "derive the first seed from today's date (UTC)"),
  also: setting(
    nonEmpty,
    undefined,
    "<file>",
    'first run the seeds in this file, one per line: "[nodes|shards|fleet] [paxos] SEED why"',
  ),
  workers: setting(integer(1, MAX_WORKERS), availableParallelism(), "<number>", "number of threads"),
  seconds: setting(integer(1, 1e6), undefined, "<seconds>", "start no more seeds after this time"),
  maxFailures: setting(integer(1, 1e6), 10, "<number>", "start no more seeds after this many failures"),
  checkDeterminism: setting(boolean, false, "", "run each seed twice, once unobserved, and compare"),
  coverage: setting(
    boolean,
    false,
    "",
    "print how many seeds reached each fault and each rare state, and which code none has reached",
  ),
  dir: setting(
    nonEmpty,
    "kvraft-sweep",
    "<folder>",
    "output folder for summary.json and each failure's plan and HTML page (with --fleet: log)",
  ),
  replay: setting(nonEmpty, undefined, "<seed|file>", "run one seed, or the plan in a file, and print its events"),
  plans: setting(nonEmpty, undefined, "<folder>", "run every stored plan in a folder, of any mode and engine"),
  shrink: setting(nonEmpty, undefined, "<seed|file>", "minimize a failing run and write it as a plan and a test"),
  inspect: setting(nonEmpty, undefined, "<file>", "with --replay or --shrink: write the run as an HTML page"),
  to: setting(
    nonEmpty,
    undefined,
    "<file>",
    "with --shrink: file for the test (default: seed-N.test.ts), or a .json file for the plan alone",
  ),
  // A stored plan must say what it tests, or --plans rejects it.
  about: setting(nonEmpty, undefined, "<sentence>", "with --shrink: what the plan exercises, which --plans requires"),
  quiet: setting(boolean, false, "", "with --replay: print only the verdict"),
};
type SweepFlags = Resolved<typeof sweepFlags> & { readonly json: boolean };

/** Adds `kvraft sweep`, which simulates one cluster per seed and checks the invariants of each run. */
export function sweepCommand(program: Command, outside: Outside): void {
  const footer =
    "\nExit codes: 0 all invariants held, 1 one was violated, 2 invalid options, or a file that cannot be read or written";
  addCommand(program, outside, { name: "sweep", flags: sweepFlags, footer }, async (texts) => {
    checkModes(texts);
    const flags = { ...readFlags(sweepFlags, texts), json: texts["json"] !== undefined };
    const { plans, replay, shrink } = flags;
    if (plans !== undefined) return (await import("./stored.js")).replayStored(plans, flags, outside);

    // `source` is a seed, or the file of a plan.
    const source = replay ?? shrink;
    if (source === undefined) return sweepMany(flags, outside);

    const isGivenEngine = texts["engine"] !== undefined;
    if (flags.fleet) {
      const { readFleetPlan, replayFleet, shrinkFleetPlan } = await import("./fleet.js");
      const plan = readFleetPlan(source, flags.engine);
      if (isGivenEngine) checkEngine(plan, source, flags);
      return replay === undefined ? shrinkFleetPlan(plan, flags, outside) : replayFleet(plan, flags, outside);
    }
    const plan = readPlan(source, flags);
    if (isGivenEngine) checkEngine(plan, source, flags);
    return replay === undefined ? shrinkOne(plan, flags, outside) : replayOne(plan, source, flags, outside);
  });
}

/** What a sweep runs, besides what its flags say. */
interface SweepSetup {
  /** The seeds of --also, which run before those from `firstSeed` on. */
  readonly listedSeeds: readonly number[];
  readonly firstSeed: number;
  /** The commit or version of kvraft. A seed repeats its run only with the same code. */
  readonly version: string;
  /** The functions for --fleet, which are loaded only with that flag. */
  readonly fleetModule: typeof FleetModule | null;
}

type SweepResult = Awaited<ReturnType<typeof sweep>>;

async function sweepMany(flags: SweepFlags, outside: Outside): Promise<number> {
  const listedSeeds = flags.also === undefined ? [] : readSeedList(flags.also, flags);
  await makeFolder("--dir", flags.dir);
  const fleetModule = flags.fleet ? await import("./fleet.js") : null;
  const firstSeed = flags.today ? seedOfToday() : flags.from;
  const setup = { listedSeeds, firstSeed, version: describeVersion(), fleetModule };

  // Ctrl-C stops the sweep early, and its results are still reported.
  const stop = new AbortController();
  const onSignal = (): void => stop.abort();
  process.once("SIGINT", onSignal);
  try {
    const result = await runSweep(setup, flags, stop.signal, outside);
    return await reportSweep(result, setup, flags, outside);
  } finally {
    process.removeListener("SIGINT", onSignal);
  }
}

/** Runs the seeds, and prints the progress and each failure as it occurs. */
async function runSweep(
  { listedSeeds, firstSeed, version, fleetModule }: SweepSetup,
  flags: SweepFlags,
  signal: AbortSignal,
  { out, err }: Outside,
): Promise<SweepResult> {
  const { checkDeterminism, coverage, engine, nodes, shards, fleet, json, maxFailures, seeds, workers } = flags;
  const count = listedSeeds.length + seeds;
  function* allSeeds(): Generator<number> {
    yield* listedSeeds;
    for (let i = 0; i < seeds; i++) yield firstSeed + i;
  }
  const describeSeed = (seed: number): string =>
    fleetModule?.describeFleetSeed(seed, engine) ?? describePlan(planOf(seed, flags));

  const progress = new Progress(count, err, process.stderr.isTTY);
  if (!json) {
    const more = listedSeeds.length === 0 ? "" : `, and ${listedSeeds.length} that failed once`;
    out(`seeds ${firstSeed} to ${firstSeed + seeds - 1}${more}, on ${counted(workers, "thread")}\n`);
  }
  const result = await sweep({
    engine,
    nodes,
    shards,
    fleet,
    checkDeterminism,
    seeds: allSeeds(),
    count,
    workers,
    maxFailures,
    stuckMs: STUCK_MS,
    signal,
    // Code coverage is collected only in worker threads, and with --workers 1 the seeds run in this thread.
    collectsCodeCoverage: coverage && workers > 1 && !fleet,
    seconds: flags.seconds ?? Infinity,
    onRun: (tally, outcome) => {
      if (!outcome.ok) {
        progress.clear();
        err(`${failureLine(outcome, describeSeed(outcome.seed), flags, version)}\n`);
      }
      progress.update(tally);
    },
  });
  progress.clear();
  return result;
}

/** Saves the summary and the failures in --dir, prints the findings, and returns the exit code. */
async function reportSweep(
  { tally, seconds, unreached, warmSeedsPerSecond }: SweepResult,
  { firstSeed, version, fleetModule }: SweepSetup,
  flags: SweepFlags,
  { out, err }: Outside,
): Promise<number> {
  const { checkDeterminism, coverage, dir, engine, nodes, shards, fleet, json, seeds, workers } = flags;
  const settings = { code: version, engine, nodes, shards, fleet, firstSeed, count: seeds, workers, checkDeterminism };
  // The warm rate is that of the sweep's second half, after the JIT compiler has warmed up.
  const rates = { seconds, seedsPerSecond: tally.seeds / seconds, warmSeedsPerSecond };
  const summary = { ...settings, ...rates, ...tally.toJson(), ...(unreached !== null && { unreachedCode: unreached }) };

  const saveFailure = fleetModule?.saveAsLog(engine) ?? saveAsPage(flags);
  const printSavedFiles = (seed: number, record: string | null, planFile: string): void =>
    err(describeSavedFailure(seed, record, planFile, flags));
  const writeError = await saveResults(dir, flags, summary, tally.failures, saveFailure, printSavedFiles);

  if (json) {
    out(`${JSON.stringify(summary)}\n`);
  } else {
    const lines = fleetModule
      ? [...faultLines(tally), "", ...fleetModule.pairLines(tally)]
      : [...coverageLines(tally), ...codeLines(unreached)];
    if (coverage) out(`${lines.join("\n")}\n`);
    const where = writeError === null ? `summary in ${join(dir, "summary.json")}` : "not all of it could be written";
    out(`${describeSweep(tally, seconds, warmSeedsPerSecond)}; ${where}\n`);
  }

  if (writeError !== null) {
    err(`kvraft: ${writeError.message} [${writeError.code}]\n`);
    return Exit.usage;
  }
  return tally.failures.length === 0 ? Exit.ok : Exit.no;
}

/** Rejects a file whose engine differs from --engine, because the user has probably picked the wrong file. */
function checkEngine(plan: Pick<Plan, "engine">, source: string, { engine }: SweepFlags): void {
  const { engine: own = "raft" } = plan;
  if (own === engine) return;
  throw new InvalidArgumentError(`--engine ${engine} cannot be used with ${source}, which is a plan for ${own}`);
}

async function replayOne(plan: Plan, source: string, flags: SweepFlags, outside: Outside): Promise<number> {
  if (flags.inspect !== undefined) checkWritable("--inspect", flags.inspect);
  // --check-determinism makes no recording, so `checkModes` has rejected it together with --inspect.
  const outcome = flags.checkDeterminism
    ? await checkPlanRun(plan, { checkDeterminism: true })
    : await runAndShow(plan, source, flags, outside);
  outside.out(`${flags.json ? JSON.stringify(outcome) : verdictLine(outcome)}\n`);
  return outcome.ok ? Exit.ok : Exit.no;
}

/** Runs a plan, writes its page for --inspect, and prints its events unless --json or --quiet is given. */
async function runAndShow(plan: Plan, source: string, flags: SweepFlags, { out }: Outside): Promise<Outcome> {
  const command = seedOf(source) !== null ? replayCommand(plan) : shell`npx kvraft sweep --replay ${source}`;
  const program = await programOf(plan);
  const { record, outcome } = await recordPlan(plan, { title: `Seed ${plan.seed}`, replay: command, program });
  if (flags.inspect !== undefined) writeInspector(flags.inspect, record);
  if (flags.json || flags.quiet) return outcome;

  out(`${describePlan(plan)}\n\n`);
  for (const line of recordLines(record)) out(`${line}\n`);
  out("\n");
  return outcome;
}

async function shrinkOne(before: Plan, flags: SweepFlags, { out, err }: Outside): Promise<number> {
  const { testFile, planFile } = shrinkTargets(before, flags);
  const onSmaller = (plan: Plan, runs: number): void => err(`after ${runs} runs: ${describePlan(plan)}\n`);
  const shrunk = await interruptible((signal) => shrinkPlan(before, { signal, onSmaller }));
  if (shrunk === null) {
    out(`seed ${before.seed} violates no invariant, so there is nothing to shrink\n`);
    return Exit.ok;
  }

  const { plan, outcome } = shrunk;
  const name = `seed ${before.seed}, made smaller: ${outcome.violation?.rule}`;
  if (testFile !== null) writeText(testFile, testOfPlan(plan, name, outcome));
  writePlan(planFile, { ...plan, ...(flags.about !== undefined && { about: flags.about }) });
  if (flags.inspect !== undefined) await writePage(flags.inspect, plan, shell`npx kvraft sweep --replay ${planFile}`);

  const files = testFile === null ? `the plan is in ${planFile}` : `a test is in ${testFile}, the plan in ${planFile}`;
  out(
    `${verdictLine(outcome)}\n${shrunk.runs} runs; what is left: ${describePlan(plan)}\n` +
      `${files}\n${describeStop(shrunk, before, planFile)}`,
  );
  return Exit.no;
}

/** Returns the output files of --shrink. It checks that they are writable up front, because shrinking takes minutes. */
function shrinkTargets({ seed }: Plan, { to, inspect }: SweepFlags): { testFile: string | null; planFile: string } {
  const target = to ?? `seed-${seed}.test.ts`;
  if (!/\.(ts|json)$/.test(target)) {
    throw new InvalidArgumentError(`--to ${target}: the name must end in .json for a plan, or in .ts for a test`);
  }
  const testFile = target.endsWith(".ts") ? target : null;
  const planFile = target.replace(/(\.test)?\.ts$/, ".json");
  checkWritable(to === undefined ? "the test" : "--to", target);
  if (testFile !== null) checkWritable("the plan", planFile);

  if (inspect === undefined) return { testFile, planFile };
  if ([target, planFile].some((file) => resolve(file) === resolve(inspect))) {
    const conflict =
      testFile === null ? `the plan goes to ${planFile}` : `the test and the plan go to ${testFile} and ${planFile}`;
    throw new InvalidArgumentError(`--inspect ${inspect}: ${conflict}`);
  }
  checkWritable("--inspect", inspect);
  return { testFile, planFile };
}

/** Reads the seeds of --also that belong to this sweep's engine and mode. */
function readSeedList(file: string, flags: SweepFlags): number[] {
  let text: string;
  try {
    text = readTextFile(file);
  } catch (cause) {
    throw new KvraftError("INVALID_ARGUMENT", `--also ${file} cannot be read: ${(cause as Error).message}`, { cause });
  }
  try {
    return parseSeedList(
      text,
      flags.engine,
      SWEEP_MODES.find((mode) => flags[mode]),
    );
  } catch (cause) {
    throw new KvraftError("INVALID_ARGUMENT", `--also ${file}: ${(cause as Error).message}`, { cause });
  }
}

/**
 * Derives the first seed from the date, so that each day has its own million seeds: 2026-11-21 gives 20261121000000.
 */
function seedOfToday(): number {
  return Number(new Date().toISOString().slice(0, 10).replaceAll("-", "")) * SEEDS_A_DAY;
}

/** Returns the git commit if this code runs from its repository, and otherwise the package's version. */
function describeVersion(): string {
  // The package's root is three folders up from the source file, and four from the compiled one.
  for (const up of ["../../../", "../../../../"]) {
    const root = fileURLToPath(new URL(up, import.meta.url));
    if (!existsSync(join(root, "package.json"))) continue;
    const { version } = JSON.parse(retrying.readFileSync(join(root, "package.json")).toString()) as { version: string };
    if (!existsSync(join(root, ".git"))) return `v${version}`;
    try {
      const git = (...words: string[]): string =>
        execFileSync("git", ["-C", root, ...words], { encoding: "utf8" }).trim();
      return `${git("rev-parse", "--short", "HEAD")}${git("status", "--porcelain") === "" ? "" : " with changes"}`;
    } catch {
      return `v${version}`;
    }
  }
  return "an unknown version";
}
