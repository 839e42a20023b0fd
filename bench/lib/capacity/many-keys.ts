// The steps of the many-keys benchmark, which are the same for each system (kvraft, etcd or Redis).

import { grouped, median } from "../figures.js";
import { cpuMsOf } from "../nodes.js";
import { residentOf, takePeakOf } from "../resident.js";
import type { Puts } from "./small-puts.js";
import type { Pace, System } from "./system.js";

/** The steady writer checks whether it is done after each batch of this many puts. */
const STEADY_PUTS = 20_000;

export interface Plan {
  readonly keys: number;
  readonly hasTtl: boolean;
  /** The number of single puts over which a CPU time is averaged. At most half of `keys`. */
  readonly sample: number;
  /** The steady writer runs for this long before a snapshot is requested. */
  readonly steadyMs: number;
  /** Whether that snapshot is throttled as usual. The benchmark's other snapshots always run at full speed. */
  readonly steadyPace: Pace;
  /** The number of restarts whose median is reported. */
  readonly restarts: number;
}

type Figure = readonly [what: string, found: string];

const inSeconds = (ms: number): string => `${(ms / 1000).toFixed(1)} s`;
const secondsSince = (begun: number): string => inSeconds(performance.now() - begun);

/** Yields each figure as soon as it is measured. */
export async function* measure(system: System<Puts>, plan: Plan): AsyncIterable<Figure> {
  const { keys, hasTtl, sample, steadyMs, steadyPace } = plan;
  let pid = await system.start();
  const emptyBytes = residentOf(pid);
  const perKey = (bytes: number): string => grouped((bytes - emptyBytes) / keys);
  const put = (from: number, count: number, isBulk = false): Promise<number> =>
    system.put({ from, to: from + count, keys, isBulk, hasTtl });
  const cpuOfPut = async (from: number): Promise<string> => {
    const before = cpuMsOf([pid]) ?? NaN;
    await put(from, sample);
    return `${((((cpuMsOf([pid]) ?? NaN) - before) * 1000) / sample).toFixed(1)} µs`;
  };
  const pause = async (): Promise<string> => {
    const longest = await system.takePause?.();
    return longest ? `${grouped(longest.ownMs)} ms (${grouped(longest.ms)} with waits for a core)` : "";
  };

  await pause();
  const bulk = keys - 2 * sample;
  const fillBegun = performance.now();
  await put(0, bulk, true);
  yield ["bulk load", secondsSince(fillBegun)];
  // These puts warm up. The snapshot then empties the log, so that no automatic snapshot falls into a measurement by
  // chance.
  await put(bulk, sample);
  await system.snapshot?.("hurry");
  await system.rest();
  yield ["CPU time of a put, new key", await cpuOfPut(keys - sample)];
  await system.rest();
  yield ["longest pause, filling", await pause()];
  yield ["resident bytes a key, after the load", perKey(residentOf(pid))];
  const { fullness } = await system.contents();
  yield ["fullness", fullness === undefined ? "" : `${(100 * fullness).toFixed(1)} %`];

  yield ["CPU time of a put, overwrite", await cpuOfPut(keys)];
  let steadyPuts = 0;
  let slowestMs = 0;
  const writeUntil = async (isDone: () => boolean): Promise<void> => {
    do {
      slowestMs = Math.max(slowestMs, await put(keys + sample + steadyPuts, STEADY_PUTS));
      steadyPuts += STEADY_PUTS;
    } while (!isDone());
  };
  const steadyBegun = performance.now();
  await writeUntil(() => performance.now() - steadyBegun >= steadyMs);
  let isSaved = system.snapshot === undefined;
  await Promise.all([writeUntil(() => isSaved), system.snapshot?.(steadyPace).finally(() => (isSaved = true))]);
  yield ["steady writer", `${grouped(steadyPuts)} puts in ${secondsSince(steadyBegun)}`];
  yield ["longest pause, steady writer", await pause()];
  yield ["slowest put, steady writer", `${grouped(slowestMs)} ms`];
  yield ["resident bytes a key, peak", perKey(takePeakOf(pid))];

  const snapshotBegun = performance.now();
  await system.snapshot?.("hurry");
  yield ["snapshot at full speed", system.snapshot ? secondsSince(snapshotBegun) : ""];
  await system.rest();
  const restartsMs: number[] = [];
  while (restartsMs.length < plan.restarts) {
    await system.kill();
    const restartBegun = performance.now();
    pid = await system.start();
    restartsMs.push(performance.now() - restartBegun);
    await system.rest();
  }
  yield ["restart from a snapshot", inSeconds(median(restartsMs))];
  yield ["resident bytes a key, after the restart", perKey(residentOf(pid))];
  const found = (await system.contents()).keys;
  if (found !== keys) throw new Error(`the store has ${found} keys after the restart, instead of ${keys}`);
}
