// Measures the CPU time of `kvraft export` and `kvraft import`, beside that of an export of permanent keys. The store
// and the commands run in this process, so that the time includes both sides, and no command's start. See --help.

import { join } from "node:path";

import { openStore } from "../server/index.js";
import { main } from "../tools/cli/main.js";
import { processOutside } from "../tools/cli/outside.js";
import { beginBenchmark, temporaryFolder } from "./lib/command.js";
import { grouped, markdownTable, median, ownCpuMicros } from "./lib/figures.js";

const VALUE = "v".repeat(100);
const TTL_MS = 3_600_000;
const KEYS_PER_FILL = 1000;

const options = beginBenchmark({
  keys: ["20000", "the keys of each load, with values of 100 bytes"],
  rounds: ["5", "the figures are medians, after one more round to warm up"],
});

const keys = Number(options.keys);
const directory = temporaryFolder(options.dir);
const dataDir = join(directory, "store");
const plainFile = join(directory, "plain.jsonl");

interface Load {
  readonly name: string;
  readonly args: readonly string[];
  /** The command's output must have this text. */
  readonly expected: string;
  readonly cpuMs: number[];
}

const LOADS: readonly Load[] = [
  { name: "export of permanent keys", args: ["export", plainFile, "--prefix", "plain/"], expected: `${keys} keys` },
  {
    name: "export of keys with a TTL",
    args: ["export", join(directory, "timed.jsonl"), "--prefix", "timed/"],
    expected: `${keys} keys`,
  },
  { name: "repeated import", args: ["import", plainFile], expected: `${keys} already there` },
].map((load) => ({ ...load, cpuMs: [] }));

/** Runs a load's command, and returns its CPU time in milliseconds. */
async function run({ name, args, expected }: Load): Promise<number> {
  let output = "";
  const print = (text: string): void => void (output += text);
  const before = ownCpuMicros();
  await main([...args, "--data-dir", dataDir], { ...processOutside, out: print, err: print, setExitCode: () => {} });
  if (!output.includes(expected)) throw new Error(`the ${name} has failed: ${output}`);
  return (ownCpuMicros() - before) / 1000;
}

{
  await using kv = await openStore({ dataDir, shared: true });
  for (let first = 0; first < keys; first += KEYS_PER_FILL) {
    await kv.transaction((tx) => {
      for (let i = first; i < Math.min(keys, first + KEYS_PER_FILL); i++) {
        tx.put(`plain/${i}`, VALUE);
        tx.put(`timed/${i}`, VALUE, { ttlMs: TTL_MS });
      }
    });
  }
  for (const load of LOADS) await run(load);
  for (let round = 0; round < Number(options.rounds); round++) {
    for (const load of LOADS) load.cpuMs.push(await run(load));
  }
}

const medians = LOADS.map(({ cpuMs }) => median(cpuMs));
const [baseMs = NaN] = medians;
const rows = LOADS.map(({ name }, i) => {
  const ms = medians[i] as number;
  return [name, grouped(ms), (ms / baseMs).toFixed(1)];
});
console.log(markdownTable([[`${grouped(keys)} keys`, "CPU ms", "ratio"], ...rows]));
