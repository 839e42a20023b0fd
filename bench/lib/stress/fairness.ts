// The part "fairness" of the benchmark `stress`: whether one heavy client slows down the others.

import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";

import type { Clerk } from "../../../kvraft/index.js";
import { finding, type Finding } from "../goals.js";
import { isLeader, type Nodes } from "../nodes.js";
import { runSteadyLoad, type SteadyPlan } from "./steady-load.js";

const LIGHT_CLIENTS = 8;
const LIGHT: Omit<SteadyPlan, "seconds"> = { putsPerSecond: 200, keys: 100, valueBytes: 256 };
/** The time that the heavy client gets to write its keys before the measurement starts. */
const WARM_UP_MS = 3000;
/** The goal: a heavy client raises the light clients' p99 latency by at most this factor. */
const MOST = 5;

/**
 * The heavy loads, as arguments of `kvraft bench`. It runs in its own process, so that it cannot delay the light
 * clients' event loop.
 */
const HEAVY: Readonly<Record<string, readonly string[]>> = {
  "1,000 writes in flight": ["--mix", "put", "--clients", "1000"],
  "1,000 reads in flight": ["--mix", "get", "--clients", "1000"],
  "16 writes of 1 MB in flight": ["--mix", "put", "--clients", "16", "--value-bytes", "1000000", "--keys", "16"],
  "16 reads of 1 MB in flight": ["--mix", "get", "--clients", "16", "--value-bytes", "1000000", "--keys", "16"],
};

/** Measures the latency of light clients, alone and beside each heavy load. */
export async function measureFairness(program: string, nodes: Nodes, seconds: number): Promise<Finding[]> {
  await nodes.startAll();
  const clients = Array.from({ length: LIGHT_CLIENTS }, () => nodes.connect());
  await nodes.until(clients[0]!, isLeader);
  const clerks = clients.map(({ clerk }) => clerk);
  await p99Of(clerks, seconds / 4);
  const normal = await p99Of(clerks, seconds);
  const findings = [finding(`p99 of ${LIGHT_CLIENTS} light clients alone`, `${normal.toFixed(1)} ms`)];
  for (const [name, load] of Object.entries(HEAVY)) {
    const heavy = startHeavy(program, nodes, load, seconds);
    await new Promise((resolve) => setTimeout(resolve, WARM_UP_MS));
    const p99 = await p99Of(clerks, seconds);
    const isOver = heavy.exitCode !== null;
    heavy.kill("SIGKILL");
    if (isOver) throw new Error(`the heavy client ended too early: ${name}`);
    await once(heavy, "exit");
    findings.push(
      finding(`beside ${name}`, `${p99.toFixed(1)} ms`, `at most ${MOST} times that`, p99 <= MOST * normal),
    );
  }
  await Promise.all(clients.map((client) => client.close()));
  return findings;
}

async function p99Of(clerks: readonly Clerk[], seconds: number): Promise<number> {
  return (await runSteadyLoad(clerks, { ...LIGHT, seconds })).p99Ms;
}

function startHeavy(program: string, nodes: Nodes, load: readonly string[], seconds: number): ChildProcess {
  const at = nodes.nodes.map(({ id, host, port }) => `${id}=${host}:${port}`).join();
  const timeoutSeconds = String(Math.ceil(3 * seconds + WARM_UP_MS / 1000));
  return spawn(process.execPath, [program, "bench", "--nodes", at, "--seconds", timeoutSeconds, ...load], {
    stdio: "ignore",
  });
}
