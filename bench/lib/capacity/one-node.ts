// The steps of the capacity benchmark: fill one node, overwrite some keys, and restart it.

import { cpuMsOf } from "../nodes.js";
import type { Pause } from "../probe.js";
import { residentOf, takePeakOf } from "../resident.js";
import { report } from "./nodes.js";
import type { Data } from "./puts.js";
import type { System } from "./system.js";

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
  readonly pause: Pause | undefined;
  readonly restartPause: Pause | undefined;
}

async function measurePuts(system: System<number>, pid: number, puts: number): Promise<Puts> {
  const cpuMs = (): number => cpuMsOf([pid]) ?? NaN;
  const before = cpuMs();
  const begun = performance.now();
  // Reading the peak of memory resets it.
  takePeakOf(pid);
  const slowestMs = await system.put(puts);
  const perSecond = (puts * 1000) / (performance.now() - begun);
  // A throttled snapshot of 8 GB would go on for a quarter of an hour after the last put.
  await system.rest("hurry");
  return { cpuMicros: ((cpuMs() - before) * 1000) / puts, perSecond, slowestMs, peakBytes: takePeakOf(pid) };
}

/** The system's load is a number of puts. `overwrites` keys are written again once the server is full. */
export async function measureNode(system: System<number>, data: Data, overwrites: number): Promise<Capacity> {
  let pid = await system.start();
  // Loading the modules blocks the event loop too, but before the node serves.
  await system.takePause?.();
  const fill = report("filled", await measurePuts(system, pid, data.keys));
  const restBytes = report("at rest", residentOf(pid));
  const overwrite = report("overwritten", await measurePuts(system, pid, overwrites));
  const pause = report("pause", await system.takePause?.());
  await system.kill();
  const begun = performance.now();
  pid = await system.start();
  const restartMs = report("restarted", performance.now() - begun);
  const restartPeakBytes = takePeakOf(pid);
  const restartPause = await system.takePause?.();
  const capacity = { fill, restBytes, overwrite, restartMs, restartPeakBytes, pause, restartPause };
  if (system.backup === undefined) return capacity;
  await system.rest("hurry");
  takePeakOf(pid);
  const backupBytes = await system.backup();
  if (backupBytes < data.keys * data.valueBytes) throw new Error(`the backup has only ${backupBytes} bytes`);
  return { ...capacity, backupPeakBytes: takePeakOf(pid) };
}
