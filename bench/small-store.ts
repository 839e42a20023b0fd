// Measures the memory and the restart of an `openStore` with 100 keys, after about a million writes. For comparison, it
// also measures the starts of a store that was loaded with many keys. See --help.
//
// An increment takes 7 bytes of the log, while a snapshot with the history takes 1.6 MB. A snapshot waits until the log
// is as large as itself, so up to 240,000 increments are replayed. Larger writes, or a lower `maxHistoryBytes`, shorten
// the replay.
//
// Log entries and changes survive collections of V8's young generation, so V8 grows that generation to its limit. The
// old generation grows to about three times the live data between two collections.

import { execFileSync } from "node:child_process";
import { cpSync, mkdtempSync, rmSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

import { beginBenchmark, chosen, temporaryFolder } from "./lib/command.js";
import { grouped, markdownTable, median } from "./lib/figures.js";
import type { StepOptions, StepResults } from "./lib/embedded/small-store-step.js";

const STEP = fileURLToPath(new URL("./lib/embedded/small-store-step.js", import.meta.url));
const PUTS = 1_000_000;
const IDLE_SECONDS = 90;
const SMALL_HISTORY_BYTES = 100_000;
const SMALL_HEAP_FLAGS = ["--max-semi-space-size=4", "--heap-growing-percent=30"];
/** The time of a replay depends on where the kill falls between two snapshots. These counts span one such interval. */
const INCREMENTS = [960_000, 1_020_000, 1_080_000, 1_140_000];
const ROUNDS = 5;
/** The second start may take at most ten times as long with ten times the keys. */
const LOADED_KEYS = [100_000, 1_000_000] as const;

const NOTES = `memory    the memory under puts
restart   a start after a kill beside one after a close
loaded    the first and the second start after a load of 100,000 keys, and of a million`;
const OPTIONS = {
  parts: ["memory,restart", "any of memory, restart and loaded"],
} as const;

const options = beginBenchmark(OPTIONS, NOTES);

function run<Name extends keyof StepResults>(
  name: Name,
  step: StepOptions,
  nodeFlags: readonly string[] = [],
): StepResults[Name] {
  const args = [...nodeFlags, STEP, name, JSON.stringify(step)];
  return JSON.parse(execFileSync(process.execPath, args, { encoding: "utf8" })) as StepResults[Name];
}

function measureMemory(): string[][] {
  const usual = run("put", { store: {}, writes: PUTS, idleMs: IDLE_SECONDS * 1000 }, ["--expose-gc"]);
  const smallHistory = run("put", { store: { maxHistoryBytes: SMALL_HISTORY_BYTES }, writes: PUTS });
  const smallHeap = run("put", { store: {}, writes: PUTS }, SMALL_HEAP_FLAGS);
  const megabytes = (bytes: number): string => grouped(bytes / 1e6);
  const peakOf = ({ peakBytes, cpuMs }: StepResults["put"]): string[] => [megabytes(peakBytes), grouped(cpuMs)];
  return [
    ["", "MB", "CPU ms"],
    ["before the puts", megabytes(usual.startBytes)],
    ["peak", ...peakOf(usual)],
    [`after ${IDLE_SECONDS} idle seconds`, megabytes(usual.idleBytes)],
    ["live data", megabytes(usual.liveBytes)],
    [`peak, with maxHistoryBytes: ${SMALL_HISTORY_BYTES}`, ...peakOf(smallHistory)],
    [`peak, with node ${SMALL_HEAP_FLAGS.join(" ")}`, ...peakOf(smallHeap)],
  ];
}

/** Each round starts twice from a copy of the killed store. Returns a row with the medians. */
function restartAfter(writes: number, folder: string): string[] {
  const original = mkdtempSync(join(folder, "killed-"));
  run("increment", { store: { dataDir: original }, writes });
  const pairs = Array.from({ length: ROUNDS }, () => {
    const dataDir = mkdtempSync(join(folder, "copy-"));
    // The directory's lock is a socket, which cannot be copied.
    cpSync(original, dataDir, { recursive: true, filter: (path) => !path.endsWith(".sock") });
    const killed = run("start", { store: { dataDir }, writes });
    const closed = run("start", { store: { dataDir }, writes });
    rmSync(dataDir, { recursive: true });
    return { killed, closed };
  });
  const medianOf = (pick: (pair: (typeof pairs)[number]) => number): number => median(pairs.map(pick));
  return [
    grouped(writes),
    grouped(medianOf(({ killed }) => killed.ms)),
    grouped(medianOf(({ closed }) => closed.ms)),
    medianOf(({ killed, closed }) => killed.ms / closed.ms).toFixed(1),
    medianOf(({ killed, closed }) => killed.cpuMs / closed.cpuMs).toFixed(1),
  ];
}

function measureRestart(): string[][] {
  const folder = temporaryFolder(options.dir);
  return [
    ["increments", "ms after a kill", "ms after a close", "ratio", "ratio of CPU time"],
    ...INCREMENTS.map((writes) => restartAfter(writes, folder)),
  ];
}

function startsAfterLoad(keys: number): { first: StepResults["visit"]; second: StepResults["visit"] } {
  const step = { store: { dataDir: temporaryFolder(options.dir) }, writes: keys };
  run("load", step);
  return { first: run("visit", step), second: run("visit", step) };
}

function measureLoaded(): string[][] {
  const [fewKeys, manyKeys] = LOADED_KEYS;
  const few = startsAfterLoad(fewKeys);
  const many = startsAfterLoad(manyKeys);
  const ratio = many.second.ms / few.second.ms;
  if (ratio > manyKeys / fewKeys) process.exitCode = 1;
  return [
    ["ms", `${grouped(fewKeys)} keys`, `${grouped(manyKeys)} keys`, "ratio"],
    ["first start", grouped(few.first.ms), grouped(many.first.ms), ""],
    ["its close", grouped(few.first.closeMs), grouped(many.first.closeMs), ""],
    ["second start", grouped(few.second.ms), grouped(many.second.ms), ratio.toFixed(1)],
  ];
}

const PARTS = { memory: measureMemory, restart: measureRestart, loaded: measureLoaded };
const parts = chosen("parts", options.parts, Object.keys(PARTS) as (keyof typeof PARTS)[]);
for (const part of parts) console.log(`${markdownTable(PARTS[part]())}\n`);
