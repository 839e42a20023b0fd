// The part "fairness" of the benchmark `stress`: whether one heavy client slows down the others.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { fileURLToPath } from "node:url";

import { finding, type Finding } from "../goals.js";
import { isLeader, type Nodes } from "../nodes.js";
import { runSteadyLoad, type SteadyFigures, type SteadyPlan } from "./steady-load.js";

const LIGHT_CLIENTS = 8;
const LIGHT: Omit<SteadyPlan, "seconds"> = { putsPerSecond: 200, keys: 100, valueBytes: 256 };
/** The time that the heavy client gets to write its keys before the measurement starts. */
const WARM_UP_MS = 3000;
/** The goal: a heavy client raises the light clients' p99 latency by at most this factor. */
const MOST = 5;

const HEAVY_CLERK = fileURLToPath(new URL("./heavy-clerk.js", import.meta.url));
const MEGABYTE_VALUES = ["--clients", "16", "--value-bytes", "1000000", "--keys", "16"];

/**
 * Returns the heavy loads, as arguments of `node`. Each runs in its own process, so that it cannot delay the light
 * clients' event loop.
 */
function heavyLoads(program: string, nodes: Nodes, seconds: number): Record<string, readonly string[]> {
  const at = nodes.nodes.map(({ id, host, port }) => `${id}=${host}:${port}`).join();
  const timeoutSeconds = String(Math.ceil(3 * seconds + WARM_UP_MS / 1000));
  const bench = [program, "bench", "--nodes", at, "--seconds", timeoutSeconds];
  return {
    "1,000 writes in flight": [...bench, "--mix", "put", "--clients", "1000"],
    "1,000 reads in flight": [...bench, "--mix", "get", "--clients", "1000"],
    "256 writes of 1 KB in flight, of one Clerk": [HEAVY_CLERK, at],
    "16 writes of 1 MB in flight": [...bench, "--mix", "put", ...MEGABYTE_VALUES],
    "16 reads of 1 MB in flight": [...bench, "--mix", "get", ...MEGABYTE_VALUES],
  };
}

/** Measures the latency of light clients, alone and beside each heavy load. */
export async function measureFairness(program: string, nodes: Nodes, seconds: number): Promise<Finding[]> {
  await nodes.startAll();
  const clients = Array.from({ length: LIGHT_CLIENTS }, () => nodes.connect());
  await nodes.until(clients[0]!, isLeader);
  const clerks = clients.map(({ clerk }) => clerk);
  await runSteadyLoad(clerks, { ...LIGHT, seconds: seconds / 4 });
  const alone = await runSteadyLoad(clerks, { ...LIGHT, seconds });
  const findings = [finding(`median / p99 of ${LIGHT_CLIENTS} light clients alone`, latenciesOf(alone))];
  for (const [name, load] of Object.entries(heavyLoads(program, nodes, seconds))) {
    const heavy = spawn(process.execPath, load, { stdio: "ignore" });
    await new Promise((resolve) => setTimeout(resolve, WARM_UP_MS));
    const beside = await runSteadyLoad(clerks, { ...LIGHT, seconds });
    const isOver = heavy.exitCode !== null;
    heavy.kill("SIGKILL");
    if (isOver) throw new Error(`the heavy client ended too early: ${name}`);
    await once(heavy, "exit");
    const isFair = beside.p99Ms <= MOST * alone.p99Ms;
    findings.push(finding(`beside ${name}`, latenciesOf(beside), `at most ${MOST} times that p99`, isFair));
  }
  await Promise.all(clients.map((client) => client.close()));
  return findings;
}

function latenciesOf({ p50Ms, p99Ms }: SteadyFigures): string {
  return `${p50Ms.toFixed(1)} / ${p99Ms.toFixed(1)} ms`;
}
