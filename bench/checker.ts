/**
 * Measures the linearizability checker on generated histories, each once as it is and once with a stale read near its
 * end. For each it prints the verdict, the number of search states, the median time of five runs, and the length of the
 * counterexample.
 */
import { SeededRandom } from "../runtime/index.js";
import { checkLinearizable, type HistoryEvent } from "../sim/index.js";
import { timed } from "./lib/figures.js";
import { makeHistory, spoil, type Workload } from "../test/harness/histories.js";

const RUNS = 5;

/** The weights of the operations, as in the key/value tests of MIT 6.824's labs. */
const labs = { put: 5, append: 45, get: 50 };
/** Clients never pause, and no operation has an unknown outcome. */
const busy = { think: 0, unknown: 0 };

const WORKLOADS: readonly (readonly [name: string, workload: Workload])[] = [
  ["labs, 18,000 operations, 15 clients, one key", { operations: 18_000, clients: 15, keys: 1, mix: labs, ...busy }],
  ["the same, 1 % unknown", { operations: 18_000, clients: 15, keys: 1, mix: labs, think: 0, unknown: 0.01 }],
  ["labs, 50,000 operations, 15 clients, ten keys", { operations: 50_000, clients: 15, keys: 10, mix: labs, ...busy }],
  ["appends only, 6,000, one key", { operations: 6_000, clients: 15, keys: 1, mix: { append: 1, get: 1 }, ...busy }],
  [
    "register of 100 values, 20,000, 20 clients",
    {
      operations: 20_000,
      clients: 20,
      keys: 1,
      mix: { put: 1, get: 1 },
      values: Array.from(Array(100).keys(), String),
      ...busy,
    },
  ],
  [
    "Jepsen: cas register of 5 values, 170, 15 % unknown",
    {
      operations: 170,
      clients: 5,
      keys: 1,
      mix: { put: 1, get: 1, cas: 1 },
      values: "01234".split(""),
      think: 20,
      unknown: 0.15,
    },
  ],
  [
    "versioned, 10,000, 15 clients, 1 % unknown",
    { operations: 10_000, clients: 15, keys: 1, mix: { read: 5, putif: 4, put: 1 }, think: 0, unknown: 0.01 },
  ],
];

async function measure(name: string, history: readonly HistoryEvent[]): Promise<void> {
  let result = checkLinearizable(history);
  const times = await timed(RUNS, () => (result = checkLinearizable(history)));
  const median = times[RUNS >> 1] as number;
  const example = result.counterexample ? `, counterexample of ${result.counterexample.length}` : "";
  const nodes = String(result.nodes).padStart(7);
  console.log(`${name.padEnd(52)} ${median.toFixed(1).padStart(7)} ms  ${nodes} nodes  ${result.verdict}${example}`);
}

for (const [name, workload] of WORKLOADS) {
  const random = new SeededRandom(1);
  const history = makeHistory(random, workload);
  await measure(name, history);
  await measure("  spoiled", spoil(random, history));
}
