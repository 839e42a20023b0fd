// Fills one node, overwrites some keys, and restarts it: kvraft with default settings, or etcd with a quota that is large enough.

import { execFile } from "node:child_process";
import { mkdirSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";

import { addresses, freePorts, LocalCluster, LOOPBACK } from "../../../tools/launcher/index.js";
import { compileGo, startLargeEtcd } from "../etcd/cluster.js";
import { ask } from "../goals.js";
import { call } from "../many-keys/ipc.js";
import { cpuMsOf, serving } from "../nodes.js";
import type { Pause } from "../probe.js";
import { residentOf, takePeakOf } from "../resident.js";
import { keyOf } from "../steady-load.js";
import { prepareNodes, REST_MS, report, SLOW_CALL, untilRested } from "./nodes.js";
import { callersOf, putEach, type Data } from "./puts.js";

const CONTROL = new URL("../many-keys/control.js", import.meta.url).href;

export interface Plan {
  readonly folder: string;
  readonly data: Data;
  /** The number of keys that are written again once the server is full. */
  readonly overwrites: number;
}

export interface Puts {
  /** The server's CPU time for one put, with all its threads, snapshots and garbage collection. */
  readonly cpuMicros: number;
  readonly perSecond: number;
  readonly slowestMs: number;
  readonly peakBytes: number;
}

export interface Capacity {
  readonly fill: Puts;
  /** The resident memory of the full and idle server. */
  readonly restBytes: number;
  readonly overwrite: Puts;
  /** The time from a start after SIGKILL until a read is answered. */
  readonly restartMs: number;
  readonly restartPeakBytes: number;
  /** Only kvraft has the remaining figures. */
  readonly backupPeakBytes?: number;
  readonly pause?: Pause;
  readonly restartPause?: Pause;
}

/** `run` makes the puts, and resolves to the duration of the slowest. `settle` waits for the work that they have left. */
async function measurePuts(
  pid: number,
  puts: number,
  run: () => Promise<number>,
  settle: () => Promise<unknown>,
): Promise<Puts> {
  const cpuMs = (): number => cpuMsOf([pid]) ?? NaN;
  const before = cpuMs();
  const begun = performance.now();
  takePeakOf(pid);
  const slowestMs = await run();
  const perSecond = (puts * 1000) / (performance.now() - begun);
  await settle();
  return { cpuMicros: ((cpuMs() - before) * 1000) / puts, perSecond, slowestMs, peakBytes: takePeakOf(pid) };
}

export async function measureKvraft({ folder, data, overwrites }: Plan): Promise<Capacity> {
  await using nodes = await prepareNodes(folder, 1, serving(), ["--import", CONTROL]);
  let { pid } = await nodes.start(1);
  await using client = nodes.connect();
  // A throttled snapshot of 8 GB would go on for a quarter of an hour after the last put.
  const rest = async (): Promise<void> => {
    await call(nodes.process(1), "pace", "hurry");
    await untilRested(nodes, 1);
    await call(nodes.process(1), "pace", "throttle");
  };
  const put = (puts: number): Promise<Puts> => measurePuts(pid, puts, () => putEach(client.clerk, data, puts), rest);
  // Loading the modules blocks the event loop too, but before the node serves.
  await client.clerk.entry(keyOf(0), SLOW_CALL);
  await ask(nodes, 1, "pause");
  const fill = report("filled", await put(data.keys));
  const restBytes = report("at rest", residentOf(pid));
  const overwrite = report("overwritten", await put(overwrites));
  const pause = report("pause", await ask(nodes, 1, "pause"));
  await nodes.kill(1);
  const begun = performance.now();
  ({ pid } = await nodes.start(1));
  await client.clerk.entry(keyOf(0), SLOW_CALL);
  const restartMs = report("restarted", performance.now() - begun);
  const restartPeakBytes = takePeakOf(pid);
  const restartPause = await ask(nodes, 1, "pause");
  await rest();
  takePeakOf(pid);
  let backupBytes = 0;
  for await (const { length } of client.backup()) backupBytes += length;
  if (backupBytes < data.keys * data.valueBytes) throw new Error(`the backup has only ${backupBytes} bytes`);
  const backupPeakBytes = takePeakOf(pid);
  return { fill, restBytes, overwrite, restartMs, restartPeakBytes, backupPeakBytes, pause, restartPause };
}

export async function measureEtcd({ folder, data, overwrites }: Plan): Promise<Capacity> {
  mkdirSync(folder, { recursive: true });
  const program = await compileGo("bench/lib/etcd/fill.go", folder);
  // This cluster only provides the directory and an address.
  await using place = new LocalCluster({ script: "", folder, nodes: await addresses(1) });
  const url = `http://${LOOPBACK}:${(await freePorts(1))[0]}`;
  const run = async (puts: number): Promise<number> => {
    const { stdout } = await promisify(execFile)(
      program,
      [url, puts, data.keys, data.valueBytes, callersOf(data)].map(String),
    );
    return Number(stdout);
  };
  let etcd = startLargeEtcd(place, url);
  const put = (puts: number): Promise<Puts> =>
    measurePuts(
      etcd.pid,
      puts,
      () => run(puts),
      () => sleep(REST_MS),
    );
  try {
    await run(0);
    const fill = report("filled", await put(data.keys));
    const restBytes = report("at rest", residentOf(etcd.pid));
    const overwrite = report("overwritten", await put(overwrites));
    await etcd.kill();
    const begun = performance.now();
    etcd = startLargeEtcd(place, url);
    await run(0);
    const restartMs = report("restarted", performance.now() - begun);
    return { fill, restBytes, overwrite, restartMs, restartPeakBytes: takePeakOf(etcd.pid) };
  } finally {
    await etcd.kill();
  }
}
