// Compares `kvraft/queue` with BullMQ, on a Redis that syncs each write. 64 callers add tasks while the workers run.
// With a server, one process adds and three work. With an `openStore`, one process does both, and so does BullMQ's.

import { once } from "node:events";
import { fileURLToPath } from "node:url";
import { setTimeout as sleep } from "node:timers/promises";

import { Child, LOOPBACK } from "../tools/launcher/index.js";
import { call } from "./lib/capacity/ipc.js";
import { startRedis } from "./lib/capacity/redis.js";
import { beginBenchmark } from "./lib/command.js";
import { install } from "./lib/embedded/embedded.js";
import { grouped, markdownTable, median } from "./lib/figures.js";
import { cpuMsOf, Nodes, serving } from "./lib/nodes.js";
import { PROGRAM } from "./lib/package.js";
import type { Load, Setup } from "./lib/queue/program.js";

const PLAIN: Load = { queues: 1, workers: 1, concurrency: 64, workMs: 0, bytes: 60, tasks: 10_000 };
/** `backlog` is added first. If it is due, each round takes as many tasks from its head as it adds to its tail. */
const LOADS: Readonly<Record<string, Load & { readonly backlog?: Partial<Load> }>> = {
  plain: PLAIN,
  finish: { ...PLAIN, finishes: true },
  due: { ...PLAIN, backlog: { tasks: 100_000 } },
  delayed: { ...PLAIN, backlog: { tasks: 100_000, delayMs: 3_600_000 } },
  single: { ...PLAIN, workers: 8, concurrency: 1, workMs: 10, tasks: 3000 },
  large: { ...PLAIN, bytes: 100_000, tasks: 1000 },
  queues: { ...PLAIN, queues: 1000, concurrency: 1 },
};

const NOTES = "It needs redis-server on the PATH, and installs BullMQ into the folder on first use.";
const OPTIONS = {
  loads: [Object.keys(LOADS).join(), "which loads"],
  setups: ["store,node", "an openStore, and a server"],
  rounds: ["5", "the figures are medians of alternating rounds, after two to warm up"],
} as const;

const options = beginBenchmark(OPTIONS, NOTES);

const WARM_UP_ROUNDS = 2;
const POLL_MS = 20;
const SCRIPT = fileURLToPath(new URL("./lib/queue/program.js", import.meta.url));
const bullmq = install(options.dir, "bullmq@6.9.14", "ioredis@6.2.0");

interface Side extends AsyncDisposable {
  /** The first one adds. */
  readonly programs: readonly Child[];
  readonly pids: readonly number[];
}

async function startSide(isRedis: boolean, hasNode: boolean): Promise<Side> {
  const nodes = await Nodes.prepare(PROGRAM, options.dir, 1, serving());
  const { port } = nodes.nodes[0] as { port: number };
  const servers = isRedis ? [await startRedis(port, nodes.directory)] : hasNode ? [await nodes.start(1)] : [];
  const setup: Setup = {
    place: servers.length > 0 ? `${LOOPBACK}:${port}` : nodes.directory,
    ...(isRedis && { bullmq }),
  };
  const start = (): Child => new Child(process.execPath, [SCRIPT, JSON.stringify(setup)], { hasChannel: true });
  const programs = Array.from({ length: hasNode ? 4 : 1 }, start);
  await Promise.all(programs.map((program) => once(program.process, "message")));

  const all = [...programs, ...servers];
  const dispose = (): Promise<void> => Promise.all(all.map((each) => each.kill())).then(() => nodes.close());
  return { programs, pids: all.map(({ pid }) => pid), [Symbol.asyncDispose]: dispose };
}

/** Returns the tasks per second, and the CPU time of all processes for each task in microseconds. */
async function round({ programs, pids }: Side, load: Load, hasDueBacklog: boolean): Promise<[number, number]> {
  const workers = programs.slice(-3);
  const callWorkers = (method: string): Promise<number[]> =>
    Promise.all(workers.map((worker) => call<number>(worker.process, method, load)));
  const done = async (): Promise<number> => (await callWorkers("done")).reduce((sum, count) => sum + count);

  const doneBefore = await done();
  await callWorkers("work");
  // Starting the workers is not measured, unless they find tasks at once.
  if (!hasDueBacklog) await sleep(500 + 5 * load.queues);
  const startMs = performance.now();
  const cpuBeforeMs = cpuMsOf(pids) ?? NaN;
  const adding = call((programs[0] as Child).process, "add", load);
  let count = 0;
  while (count < load.tasks) {
    await sleep(POLL_MS);
    count = (await done()) - doneBefore;
  }
  await Promise.all([adding, ...(hasDueBacklog ? [callWorkers("stop")] : [])]);
  const tookMs = performance.now() - startMs;
  const cpuMs = (cpuMsOf(pids) ?? NaN) - cpuBeforeMs;
  await callWorkers("stop");
  return [(count * 1000) / tookMs, (cpuMs * 1000) / count];
}

const rows = [["setup", "load", "tasks/s", "BullMQ", "ratio", "CPU µs per task", "BullMQ"]];
for (const setup of options.setups.split(",")) {
  for (const [name, load] of Object.entries(LOADS).filter(([each]) => options.loads.split(",").includes(each))) {
    await using ours = await startSide(false, setup === "node");
    await using theirs = await startSide(true, setup === "node");
    const { backlog } = load;
    const hasDueBacklog = backlog !== undefined && backlog.delayMs === undefined;
    for (const { programs } of backlog ? [ours, theirs] : []) {
      await call((programs[0] as Child).process, "add", { ...load, ...backlog });
    }

    const rounds: number[][] = [];
    for (let i = 0; i < WARM_UP_ROUNDS + Number(options.rounds); i++) {
      const [rate, cpu] = await round(ours, load, hasDueBacklog);
      const [theirRate, theirCpu] = await round(theirs, load, hasDueBacklog);
      if (i >= WARM_UP_ROUNDS) rounds.push([rate, theirRate, rate / theirRate, cpu, theirCpu]);
    }
    const medianAt = (column: number): number => median(rounds.map((row) => row[column] as number));
    const cells = [0, 1, 2, 3, 4].map(medianAt).map((value, i) => (i === 2 ? value.toFixed(2) : grouped(value)));
    rows.push([setup, name, ...cells]);
    console.error(rows.at(-1)?.join("  "));
  }
}
console.log(markdownTable(rows));
