// The kinds of turn that the search takes. Each runs a command of the project, and reads what failed from its report.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, existsSync, openSync, readdirSync, readFileSync } from "node:fs";
import { availableParallelism } from "node:os";
import { join, relative } from "node:path";

import { vitestCommand } from "../harness/runner/replay-command.js";
import { PARTS } from "../mutants/rotation.js";
import { seededFiles } from "./seeded-files.js";

interface Turn {
  /** The number of earlier turns of this kind. */
  readonly index: number;
  /** Decides with which test files and mutants a search begins. */
  readonly searchSeed: number;
  /** The first seed of this turn. */
  readonly seed: number;
  /** The time for all turns of this kind. */
  readonly budgetMs: number;
  /** An empty folder for the turn's log, report and plans. */
  readonly folder: string;
  readonly signal: AbortSignal;
}

export interface Find {
  readonly problem: string;
  /** The command that fails in the same way. */
  readonly replay: string;
}

interface Result {
  readonly title: string;
  readonly runs: number;
  readonly finds: readonly Find[];
}

export const KINDS = [
  { name: "sweep", unit: "seeds", share: 0.5, take: sweepTurn },
  { name: "tests", unit: "tests", share: 0.35, take: testsTurn },
  { name: "mutants", unit: "mutants", share: 0.15, take: mutantsTurn },
];

const SWEEPS = ["raft", "paxos"].flatMap((engine) =>
  [[], ["--nodes"], ["--shards"], ["--fleet"]].map((mode) => ["--engine", engine, ...mode]),
);
const MAX_SWEEP_SECONDS = 120;
const FILES_PER_TURN = 12;

async function sweepTurn(turn: Turn): Promise<Result> {
  // Three and the number of sweeps have no common factor, so each sweep gets this flag in one of three rounds.
  const flags = [...SWEEPS[turn.index % SWEEPS.length]!, ...(turn.index % 3 === 2 ? ["--check-determinism"] : [])];
  const seconds = Math.min(MAX_SWEEP_SECONDS, Math.ceil(turn.budgetMs / 1000 / (3 * SWEEPS.length)));
  const args = [...flags, "--from", String(turn.seed), "--seeds", "100000", "--seconds", String(seconds)];
  // A single worker runs in the main thread, where nothing could end a run that is stuck.
  if (availableParallelism() === 1) args.push("--workers", "2");
  const whole = `npm run sweep -- ${args.join(" ")}`;
  const exit = await run(turn, whole, ["dist/tools/cli/main.js", "sweep", ...args, "--dir", turn.folder]);

  const { seeds = 0, failures = [] } = readReport(join(turn.folder, "summary.json")) ?? {};
  const finds = failures.map(({ seed, rule }) => {
    const plan = readdirSync(turn.folder).find((name) => name.endsWith(`seed-${seed}.json`));
    const source = plan === undefined ? seed : join(turn.folder, plan);
    return { problem: rule, replay: `npm run sweep -- ${flags.join(" ")} --replay ${source}` };
  });
  return { title: `sweep ${flags.join(" ")}`, runs: seeds, finds: finds.length > 0 ? finds : exit };
}

async function testsTurn(turn: Turn): Promise<Result> {
  const all = seededFiles();
  const parts = Math.ceil(all.length / FILES_PER_TURN);
  const part = (turn.searchSeed + turn.index) % parts;
  const files = all.filter((_, i) => i % parts === part);
  const { TEST_DEPTH } = process.env;
  const variables = { ...(TEST_DEPTH !== undefined && { TEST_DEPTH }), TEST_SEED: String(turn.seed) };
  const report = join(turn.folder, "report.json");
  const reporters = ["--reporter=default", "--reporter=json", `--outputFile.json=${report}`];
  const args = ["node_modules/vitest/vitest.mjs", "run", ...files, ...reporters];
  const exit = await run(turn, vitestCommand(variables, files.join(" ")), args, variables);

  const { numPassedTests = 0, testResults = [] } = readReport(report) ?? {};
  const finds: Find[] = [];
  for (const { name, message, assertionResults } of testResults) {
    const file = relative(".", name);
    // A file has a message of its own if it fails outside its tests.
    if (message) finds.push({ problem: message, replay: vitestCommand(variables, file) });
    for (const { status, title, failureMessages } of assertionResults) {
      if (status !== "failed") continue;
      finds.push({ problem: failureMessages[0], replay: vitestCommand(variables, file, title) });
    }
  }
  const runs = numPassedTests + finds.length;
  return { title: `tests, part ${part + 1} of ${parts}`, runs, finds: finds.length > 0 ? finds : exit };
}

async function mutantsTurn(turn: Turn): Promise<Result> {
  const part = String(((turn.searchSeed + turn.index) % PARTS) + 1);
  const report = join(turn.folder, "report.json");
  const args = ["build/test/mutants/main.js", "--part", part, "--json", report];
  // A test is known to catch its mutant with the default seed.
  const variables = { TEST_SEED: "1" };
  const exit = await run(turn, `npm run mutants -- --part ${part}`, args, variables);
  const rulesArgs = ["build/test/tools/labs/rules/mutate.js", "--part", part];
  const rulesExit = await run(turn, `npm run mutants:rules -- --part ${part}`, rulesArgs, variables);

  const mutants = readReport(report) ?? [];
  const survivors = mutants
    .filter(({ survived }) => survived)
    .map(({ name }) => ({ problem: "a mutant has survived", replay: `npm run mutants -- ${name}` }));
  const finds = [...(survivors.length > 0 ? survivors : exit), ...rulesExit];
  return { title: `mutants, part ${part} of ${PARTS}`, runs: mutants.length, finds };
}

/** Runs a Node program. If it fails, the result has one find for the whole run, because a crash leaves no report. */
async function run({ folder, signal }: Turn, replay: string, args: string[], variables = {}): Promise<Find[]> {
  if (signal.aborted) return [];
  const logFile = join(folder, "output.log");
  const log = openSync(logFile, "a");
  const env = { ...process.env, ...variables, NO_COLOR: "1" };
  // In a process group of its own, the child gets Ctrl-C only once. A second one would keep a sweep from saving plans.
  const child = spawn(process.execPath, args, { env, stdio: ["ignore", log, log], detached: true, windowsHide: true });
  const interrupt = (): void => void child.kill("SIGINT");
  signal.addEventListener("abort", interrupt);
  const [code, killedBy] = await once(child, "exit");
  signal.removeEventListener("abort", interrupt);
  closeSync(log);
  if (code === 0 || signal.aborted) return [];
  return [{ problem: `ended with ${killedBy ?? `exit code ${code}`}; see ${logFile}`, replay }];
}

function readReport(file: string) {
  return existsSync(file) ? JSON.parse(readFileSync(file, "utf8")) : undefined;
}
