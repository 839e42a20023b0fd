// `npm run search` runs the sweep and the seeded tests on new seeds, and some of the mutants. `.ci/run` uses fixed
// seeds, so this is the command that finds old bugs. It repeats short turns of each kind until its time is over.

import { randomInt } from "node:crypto";
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";

import { wholeNumber } from "../harness/runner/whole-number.js";
import { KINDS, type Find } from "./turns.js";

const USAGE = `npm run search -- [--minutes N] [--seed SEED] [--only KIND]

  --minutes N  start no more turns after N minutes (default 30)
  --seed SEED  derive all seeds from this one (default: a new one)
  --only KIND  one of ${KINDS.map(({ name }) => name).join(", ")}
Exit code 1 if anything has failed. Its plans and logs are then in kvraft-search/SEED.`;

/** No turn runs as many seeds, so the turns do not overlap. */
const SEEDS_PER_TURN = 100_000;

const { minutes, seed, kinds } = readArguments();
const folder = join("kvraft-search", String(seed));
const totalMs = minutes * 60_000;
const accounts = kinds.map((kind) => ({ kind, turns: 0, spentMs: 0, runs: 0 }));
const finds: Find[] = [];
const stop = new AbortController();
for (const signal of ["SIGHUP", "SIGINT", "SIGTERM"] as const) process.once(signal, () => stop.abort());

console.log(`searching for ${minutes} min with seed ${seed}, on Node ${process.versions.node}`);
while (performance.now() < totalMs && !stop.signal.aborted) await takeTurn();

const counts = accounts.map(({ kind, runs }) => `${runs} ${kind.unit}`).join(", ");
console.log(`\nseed ${seed}: ${counts}; ${finds.length} failed`);
if (finds.length > 0) console.log(`Their plans and logs are in ${folder}.\n\n${replayLines()}`);
process.exitCode = finds.length > 0 ? 1 : stop.signal.aborted ? 130 : 0;

/** Gives the turn to the kind that is furthest behind its share of the time. */
async function takeTurn(): Promise<void> {
  const account = accounts.toSorted((a, b) => a.spentMs / a.kind.share - b.spentMs / b.kind.share)[0]!;
  const index = account.turns++;
  const turnFolder = join(folder, `${account.kind.name}-${index + 1}`);
  rmSync(turnFolder, { recursive: true, force: true });
  mkdirSync(turnFolder, { recursive: true });

  const startedAt = performance.now();
  const result = await account.kind.take({
    index,
    searchSeed: seed,
    seed: seed + index * SEEDS_PER_TURN,
    budgetMs: totalMs * account.kind.share,
    folder: turnFolder,
    signal: stop.signal,
  });
  account.spentMs += performance.now() - startedAt;
  account.runs += result.runs;
  finds.push(...result.finds);

  console.log(`${result.title}: ${result.runs} ${account.kind.unit}, ${result.finds.length} failed`);
  if (result.finds.length === 0) {
    rmSync(turnFolder, { recursive: true });
  } else {
    writeFileSync(join(folder, "replay.txt"), `${replayLines()}\n`);
  }
}

function replayLines(): string {
  return finds.map(({ problem, replay }) => `# ${problem.split("\n")[0]}\n${replay}`).join("\n");
}

function readArguments(): { minutes: number; seed: number; kinds: typeof KINDS } {
  try {
    const { values } = parseArgs({
      options: {
        minutes: { type: "string", default: "30" },
        seed: { type: "string", default: String(randomInt(2 ** 40)) },
        only: { type: "string" },
        help: { type: "boolean", short: "h" },
      },
    });
    if (values.help) {
      console.log(USAGE);
      process.exit(0);
    }
    const chosen = KINDS.filter(({ name }) => values.only === undefined || name === values.only);
    if (chosen.length === 0) throw new Error(`--only: there is no kind "${values.only}"`);
    return {
      minutes: wholeNumber("--minutes", values.minutes, 1),
      seed: wholeNumber("--seed", values.seed, 0),
      kinds: chosen,
    };
  } catch (error) {
    console.error(`${(error as Error).message}\n\n${USAGE}`);
    process.exit(2);
  }
}
