// The loads of the benchmark "embedded" that mix reads and writes: YCSB's workloads, and requests to the adapters.

import { join } from "node:path";
import { pathToFileURL } from "node:url";

import type * as Server from "../../../server/index.js";
import { ADAPTERS } from "./adapters.js";
import { describeRatios, grouped, median, rateOf, type Rate } from "../figures.js";
import { putAll } from "../fill.js";
import { Records, WORKLOADS, type RecordStore, type WorkloadName } from "../ycsb.js";

const SPREAD_KEYS = 10_000;
const COLUMNS = ["ratio (range)", "operations/s", "p99 in ms"];

export interface Turns {
  readonly callers: number;
  readonly rounds: number;
  readonly ms: number;
}

/** Lets the loads take turns after a warm-up. Returns the cells of `COLUMNS`, whose ratio compares the first two. */
async function compare(loads: readonly (() => Promise<unknown>)[], { callers, rounds, ms }: Turns): Promise<string[]> {
  for (const load of loads) await rateOf(callers, ms, load);
  const sides = loads.map((load) => ({ load, rates: [] as Rate[] }));
  for (let round = 0; round < rounds; round++) {
    for (const { load, rates } of round % 2 === 0 ? sides : sides.toReversed()) {
      rates.push(await rateOf(callers, ms, load));
    }
  }
  const perSecond = sides.map(({ rates }) => rates.map((rate) => rate.perSecond));
  const p99Ms = sides.map(({ rates }) => rates.map((rate) => rate.p99Ms));
  const [own = [], other = []] = perSecond;
  const ratios = own.map((rate, round) => rate / (other[round] ?? NaN));
  return [
    describeRatios(ratios),
    perSecond.map((values) => grouped(median(values))).join(" / "),
    p99Ms.map((values) => median(values).toFixed(1)).join(" / "),
  ];
}

/** Fills the empty stores, and returns a table with a row for each workload. */
export async function compareWorkloads(
  stores: readonly RecordStore[],
  mixes: readonly WorkloadName[],
  turns: Turns,
): Promise<string[][]> {
  const sides = stores.map((store) => ({ store, records: new Records() }));
  for (const { store, records } of sides) await records.fill(store);
  const rows = [["load", "what", ...COLUMNS]];
  for (const mix of mixes) {
    const loads = sides.map((side) => () => side.records.operate(side.store, WORKLOADS[mix]));
    rows.push([`${turns.callers} callers`, mix, ...(await compare(loads, turns))]);
  }
  return rows;
}

/** Returns a table that compares one popular key with spread keys, for each adapter of the package at `path`. */
export async function compareAdapters(path: string, dataDir: string, turns: Turns): Promise<string[][]> {
  const load = (name: string): Promise<unknown> => import(pathToFileURL(join(path, `dist/bundle/esm/${name}.js`)).href);
  const { openStore } = (await load("server")) as typeof Server;
  await using kv = await openStore({ dataDir });
  const rows = [["one key / spread keys", ...COLUMNS]];
  for (const [name, open] of Object.entries(ADAPTERS)) {
    const adapter = open(await load(name), kv);
    await putAll([kv], SPREAD_KEYS, (_, i) => adapter.create(String(i)));
    const loads = [1, SPREAD_KEYS].map((keys) => () => adapter.request(String(Math.floor(Math.random() * keys))));
    rows.push([name, ...(await compare(loads, turns))]);
  }
  return rows;
}
