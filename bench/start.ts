/**
 * Measures what a first-time user notices: the startup time of a command, and the memory of an idle node. Both are
 * compared with a bare Node process.
 */
import { execFileSync, spawn, spawnSync } from "node:child_process";
import { cpSync, readdirSync, symlinkSync } from "node:fs";
import { join, resolve } from "node:path";

import type { StoreOptions } from "../server/index.js";
import { Child, until } from "../tools/launcher/index.js";
import { median } from "./lib/figures.js";
import { finding, findingsTable, MB, megabytes } from "./lib/goals.js";
import { isLeader, Nodes, serving } from "./lib/nodes.js";
import { PROGRAM, ROOT } from "./lib/package.js";
import { residentOf } from "./lib/resident.js";

const ROUNDS = 40;
/** The idle time after which V8 has returned unused memory to the system. */
const REST_MS = 30_000;
/** This and the next three are the goals. GET_MS and IDLE_BYTES count only what exceeds a bare Node process. */
const GET_MS = 80;
const FIRST_WRITE_RATIO = 2.5;
const COLD_START_MS = 5000;
const IDLE_BYTES = 25 * MB;

/** Runs Node in a new process, and returns the milliseconds until it exits. */
function run(args: readonly string[]): number {
  const started = performance.now();
  const { status, stderr } = spawnSync(process.execPath, args, { encoding: "utf8" });
  if (status !== 0) throw new Error(stderr);
  return performance.now() - started;
}

/** Returns the CPU time that a new process has used when it has run `program`, in milliseconds. */
function cpuMs(program: string): number {
  const report =
    "const { user, system } = process.cpuUsage(); process.stdout.write(`${user + system}`); process.exit();";
  const script = `(async () => { ${program}; ${report} })()`;
  return Number(execFileSync(process.execPath, ["-e", script], { cwd: ROOT, encoding: "utf8" })) / 1000;
}

/** Returns the median CPU times of a bare Node, and of one that imports the package, opens a store and writes once. */
function firstWrite(optionsOf: (round: number) => StoreOptions): { bareMs: number; storeMs: number } {
  const pairs = Array.from({ length: ROUNDS }, (_, round) => {
    const program = `const { openStore } = await import("kvraft/server");
      const kv = await openStore(${JSON.stringify(optionsOf(round))});
      await kv.put("key", "value")`;
    return { bareMs: cpuMs(""), storeMs: cpuMs(program) };
  });
  return { bareMs: median(pairs.map(({ bareMs }) => bareMs)), storeMs: median(pairs.map(({ storeMs }) => storeMs)) };
}

/**
 * Returns the time from `npm start` to the first leader on screen, in a copy of the sources in which nothing is
 * compiled yet.
 */
async function coldStartMs(copy: string): Promise<number> {
  const generated = ["build", "dist", "node_modules", ".git"];
  for (const name of readdirSync(ROOT)) {
    if (!generated.includes(name)) cpSync(join(ROOT, name), join(copy, name), { recursive: true });
  }
  symlinkSync(join(ROOT, "node_modules"), join(copy, "node_modules"));
  const started = performance.now();
  const demo = new Child("npm", ["start", "--silent", "--", "--seed", "1"], { cwd: copy, hasGroup: true });
  const hasLeader = (): boolean => demo.stdout.includes("leads term");
  await until(60_000, "the demo shows a leader", () => hasLeader() || !demo.isRunning);
  const elapsedMs = performance.now() - started;
  await demo.kill();
  if (!hasLeader()) throw new Error(`the demo has ended without a leader\n${demo.tail}`);
  return elapsedMs;
}

await using nodes = await Nodes.prepare(PROGRAM, process.argv[2] ?? "build/bench", 3, serving());
const demoMs = await coldStartMs(join(nodes.directory, "clone"));
await nodes.startAll();
await using client = nodes.connect();
await nodes.until(client, isLeader);
await client.clerk.put("key", "value");

const list = nodes.nodes.map(({ host, port }) => `${host}:${port}`).join(",");
const get = [PROGRAM, "get", "key", "--nodes", list];
run(get);
// Alternate between the two, because the machine's speed may change.
const pairs = Array.from({ length: ROUNDS }, () => [run(["-e", "0"]), run(get)] as const);
const bareMs = median(pairs.map(([ms]) => ms));
const getMs = median(pairs.map(([, ms]) => ms));

const inMemory = firstWrite(() => ({}));
const ratio = inMemory.storeMs / inMemory.bareMs;
const durable = firstWrite((round) => ({ dataDir: resolve(nodes.directory, `store-${round}`) }));

const bare = spawn(process.execPath, ["-e", "setInterval(() => {}, 1e9)"]);
await new Promise((done) => setTimeout(done, REST_MS));
const bareBytes = residentOf(bare.pid as number);
bare.kill();
const idleBytes = Math.max(...nodes.ids.map((id) => residentOf(nodes.process(id).pid as number)));

const beyond = { ms: getMs - bareMs, bytes: idleBytes - bareBytes };
console.log(
  findingsTable([
    finding(
      "npm start in a new clone, until a leader shows",
      `${demoMs.toFixed(0)} ms`,
      `at most ${COLD_START_MS} ms`,
      demoMs <= COLD_START_MS,
    ),
    finding("node -e 0, the median of 40", `${bareMs.toFixed(0)} ms`),
    finding("kvraft get, longer by", `${beyond.ms.toFixed(0)} ms`, `at most ${GET_MS} ms`, beyond.ms <= GET_MS),
    finding("CPU time of a bare Node", `${inMemory.bareMs.toFixed(0)} ms`),
    finding(
      "with the import, openStore() and a first write",
      `${inMemory.storeMs.toFixed(0)} ms, ${ratio.toFixed(2)} times as much`,
      `at most ${FIRST_WRITE_RATIO} times`,
      ratio <= FIRST_WRITE_RATIO,
    ),
    finding("the same with a new dataDir", `${durable.storeMs.toFixed(0)} ms`),
    finding("memory of a bare Node", megabytes(bareBytes)),
    finding(
      "an idle node, more by",
      megabytes(beyond.bytes),
      `at most ${megabytes(IDLE_BYTES)}`,
      beyond.bytes <= IDLE_BYTES,
    ),
  ]),
);
