/** What somebody notices who runs kvraft once: how long a command takes, and the memory of a node at rest. Beside a bare Node. */
import { execFileSync, spawn, spawnSync } from "node:child_process";
import { cpSync, readFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { fileURLToPath } from "node:url";

import type { StoreOptions } from "../server/index.js";
import { percentile } from "./figures.js";
import { finding, findingsTable, MB, megabytes } from "./goals.js";
import { isLeader, Nodes, serving } from "./nodes.js";

const ROOT = fileURLToPath(new URL("../../", import.meta.url));
const ROUNDS = 40;
/** V8 gives memory back once it has had little to do for a while. */
const REST_MS = 30_000;
const GET_MS = 80;
const FIRST_WRITE_MS = 50;
const IDLE_BYTES = 25 * MB;

/** Runs Node in its own process; milliseconds until it has ended. */
function run(args: readonly string[]): number {
  const started = performance.now();
  const { status, stderr } = spawnSync(process.execPath, args, { encoding: "utf8" });
  if (status !== 0) throw new Error(stderr);
  return performance.now() - started;
}

/** Returns the median time from calling `openStore` in a new process to the reply to its first write, without the import. */
function firstWriteMs(optionsOf: (round: number) => StoreOptions): number {
  const times = Array.from({ length: ROUNDS }, (_, round) => {
    const program = `const { openStore } = await import("kvraft/server");
      const started = performance.now();
      const kv = await openStore(${JSON.stringify(optionsOf(round))});
      await kv.put("key", "value");
      console.log(performance.now() - started);
      await kv.close();`;
    return Number(
      execFileSync(process.execPath, ["--input-type=module", "-e", program], { cwd: ROOT, encoding: "utf8" }),
    );
  });
  return percentile(times, 0.5);
}

const residentBytes = (pid: number): number =>
  Number(/VmRSS:\s+(\d+) kB/.exec(readFileSync(`/proc/${pid}/status`, "utf8"))?.[1]) * 1024;

await using nodes = await Nodes.prepare(
  join(ROOT, "dist/tools/cli/main.js"),
  process.argv[2] ?? "build/bench",
  3,
  serving(),
);
await nodes.startAll();
await using client = nodes.connect();
await nodes.until(client, isLeader);
await client.clerk.put("key", "value");

const list = nodes.addresses.map(({ host, port }) => `${host}:${port}`).join(",");
// The command as it is installed: in a clone it first looks for sources that have changed.
for (const file of ["package.json", "kvraft.cjs", "dist/tools/cli/kvraft.cjs"])
  cpSync(join(ROOT, file), join(nodes.root, file));
const get = [join(nodes.root, "kvraft.cjs"), "get", "key", "--nodes", list];
run(get);
// In turns: the machine may slow down meanwhile.
const pairs = Array.from({ length: ROUNDS }, () => [run(["-e", "0"]), run(get)] as const);
const [bareMs, getMs] = [0, 1].map((side) =>
  percentile(
    pairs.map((pair) => pair[side] as number),
    0.5,
  ),
) as [number, number];

const inMemoryMs = firstWriteMs(() => ({}));
const durableMs = firstWriteMs((round) => ({ dataDir: resolve(nodes.root, `store-${round}`) }));

const bare = spawn(process.execPath, ["-e", "setInterval(() => {}, 1e9)"]);
await new Promise((done) => setTimeout(done, REST_MS));
const bareBytes = residentBytes(bare.pid as number);
bare.kill();
const idleBytes = Math.max(...nodes.ids.map((id) => residentBytes(nodes.process(id).pid as number)));

const beyond = { ms: getMs - bareMs, bytes: idleBytes - bareBytes };
console.log(
  findingsTable([
    finding("node -e 0, the median of 40", `${bareMs.toFixed(0)} ms`),
    finding("kvraft get, longer by", `${beyond.ms.toFixed(0)} ms`, `at most ${GET_MS} ms`, beyond.ms <= GET_MS),
    finding(
      "openStore() and a first write",
      `${inMemoryMs.toFixed(0)} ms`,
      `at most ${FIRST_WRITE_MS} ms`,
      inMemoryMs <= FIRST_WRITE_MS,
    ),
    finding("the same with a new dataDir", `${durableMs.toFixed(0)} ms`),
    finding("memory of a bare Node", megabytes(bareBytes)),
    finding(
      "an idle node, more by",
      megabytes(beyond.bytes),
      `at most ${megabytes(IDLE_BYTES)}`,
      beyond.bytes <= IDLE_BYTES,
    ),
  ]),
);
