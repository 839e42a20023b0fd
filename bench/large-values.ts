// Measures the CPU time of calls with large values, in all processes, beside another version of kvraft or beside etcd.
// Each load gets new processes, because its cost depends on the garbage that V8 has seen before.

import { once } from "node:events";
import { readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";

import { Child, freePorts, LOOPBACK } from "../tools/launcher/index.js";
import { call } from "./lib/capacity/ipc.js";
import { beginBenchmark, chosen } from "./lib/command.js";
import { authorityIn } from "./lib/etcd/certificates.js";
import { startEtcd } from "./lib/etcd/cluster.js";
import { describeRatios, markdownTable, median } from "./lib/figures.js";
import type { Load, Setup } from "./lib/large-values/program.js";
import { cpuMsOf, Nodes } from "./lib/nodes.js";
import { loadRival, PROGRAM } from "./lib/package.js";

/** An `openStore`; or three nodes, with a Clerk, with a Clerk and TLS, or with a client of their etcd port. */
type Place = "store" | "nodes" | "tls" | "port";

const ONE_MB = { kind: "ascii", bytes: 1e6, callers: 1 } as const;
const MANY = { call: "put", bytes: 1e5, callers: 16 } as const;
const LOADS: Readonly<Record<string, Omit<Load, "calls">>> = {
  put: { ...ONE_MB, call: "put" },
  get: { ...ONE_MB, call: "get" },
  watch: { ...ONE_MB, call: "watch" },
  list: { ...ONE_MB, call: "list" },
  backup: { ...ONE_MB, call: "backup" },
  snapshot: { ...ONE_MB, call: "snapshot" },
  ascii: { ...MANY, kind: "ascii" },
  text: { ...MANY, kind: "text" },
  json: { ...MANY, kind: "json" },
  bytes: { ...MANY, kind: "bytes" },
};

const OPTIONS = {
  rival: ["0.14.0", "a release, the folder of a kvraft package, or etcd"],
  places: ["store,nodes", "any of store, nodes, tls and port; beside etcd, only nodes and port"],
  loads: ["put,get,ascii,text,json,bytes", `any of ${Object.keys(LOADS).join(", ")}`],
  bytes: [undefined, "the size of a value, instead of the load's own"],
  megabytes: ["150", "the values of one round"],
  rounds: ["5", "the figures are medians of alternating rounds, after one to warm up"],
} as const;

const options = beginBenchmark(OPTIONS, "It needs Linux. With --rival etcd, etcd must be on the PATH.");
const SCRIPT = fileURLToPath(new URL("./lib/large-values/program.js", import.meta.url));

interface Side extends AsyncDisposable {
  readonly program: Child;
  readonly pids: readonly number[];
}

/** Starts the servers of a side. Without the `script` of a kvraft package, they are etcd's. */
async function startServers(nodes: Nodes, script: string | null, place: Place): Promise<[Setup, Child[]]> {
  const ports = await freePorts(nodes.ids.length);
  const urls = ports.map((port) => `http://${LOOPBACK}:${port}`);
  if (script === null) return [{ urls }, urls.map((url, i) => startEtcd(nodes, i + 1, url))];
  if (place === "store") return [{ script, dataDir: nodes.dataOf(1) }, []];

  const issue = place === "tls" ? authorityIn(nodes.directory) : undefined;
  for (const [i, etcdPort] of ports.entries()) {
    nodes.configure(i + 1, { ...(place === "port" && { etcdPort }), ...(issue && { tls: issue(String(i + 1)) }) });
  }
  const servers = await Promise.all(nodes.ids.map((id) => nodes.start(id)));
  const client = { nodes: nodes.nodes, ...(issue && { tls: issue("load") }) };
  return [place === "port" ? { urls } : { script, client }, servers];
}

async function startSide(script: string | null, place: Place, load: Load): Promise<Side> {
  const nodes = await Nodes.prepare(script ?? "", options.dir, 3, (id, all) => ["serve", "--config", all.configOf(id)]);
  const [setup, servers] = await startServers(nodes, script, place);
  const program = new Child(process.execPath, [SCRIPT, JSON.stringify(setup), JSON.stringify(load)], {
    hasChannel: true,
  });
  const all = [program, ...servers];
  const dispose = (): Promise<void> => Promise.all(all.map((each) => each.kill())).then(() => nodes.close());
  await unlessEnded(program, once(program.process, "message"));
  return { program, pids: all.map(({ pid }) => pid), [Symbol.asyncDispose]: dispose };
}

function unlessEnded(program: Child, work: Promise<unknown>): Promise<unknown> {
  return Promise.race([work, program.ended.then(() => Promise.reject(new Error(program.stderr)))]);
}

interface Cost {
  readonly cpuMs: number;
  /** The bytes that the calling process has written for each byte of a value. */
  readonly written: number;
}

async function round({ program, pids }: Side, { calls, bytes }: Load): Promise<Cost> {
  const writtenSoFar = (): number =>
    Number(/^wchar: (\d+)/m.exec(readFileSync(`/proc/${program.pid}/io`, "utf8"))?.[1]);
  const cpuBeforeMs = cpuMsOf(pids) ?? NaN;
  const writtenBefore = writtenSoFar();
  await unlessEnded(program, call(program.process, "round"));
  const cpuMs = (cpuMsOf(pids) ?? NaN) - cpuBeforeMs;
  return { cpuMs: cpuMs / calls, written: (writtenSoFar() - writtenBefore) / (calls * bytes) };
}

/** Returns the cells of a load's row. */
async function compare(rival: string | null, place: Place, load: Load): Promise<string[]> {
  await using ours = await startSide(PROGRAM, place, load);
  await using theirs = await startSide(rival, place, load);
  const turns: [Cost, Cost][] = [];
  for (let i = 0; i <= Number(options.rounds); i++) turns.push([await round(ours, load), await round(theirs, load)]);
  turns.shift();

  const medians = (field: keyof Cost): string[] =>
    ([0, 1] as const).map((side) => median(turns.map((turn) => turn[side][field])).toFixed(2));
  const ratios = describeRatios(turns.map(([own, other]) => own.cpuMs / other.cpuMs));
  return [...medians("cpuMs"), ratios, place === "store" ? medians("written").join(" / ") : ""];
}

/** The gRPC client only puts and gets text, and a backup or a snapshot needs a node. */
function canRun(place: Place, isEtcd: boolean, { call: name, kind }: Omit<Load, "calls">): boolean {
  if (isEtcd && (place === "store" || place === "tls")) return false;
  if (isEtcd || place === "port") return (name === "put" || name === "get") && kind === "ascii";
  return (name !== "backup" && name !== "snapshot") || place !== "store";
}

const rival = options.rival === "etcd" ? null : (await loadRival(options.rival)).script;
const rows = [["place", "load", "CPU ms per value", options.rival, "ratio", "bytes written per byte"]];
for (const place of chosen<Place>("places", options.places, ["store", "nodes", "tls", "port"])) {
  for (const name of chosen("loads", options.loads, Object.keys(LOADS))) {
    const load = LOADS[name] as Omit<Load, "calls">;
    if (!canRun(place, rival === null, load)) continue;
    const bytes = Number(options.bytes ?? load.bytes);
    const calls = Math.ceil((Number(options.megabytes) * 1e6) / bytes);
    rows.push([place, name, ...(await compare(rival, place, { ...load, bytes, calls }))]);
    console.error(rows.at(-1)?.join("  "));
  }
}
console.log(markdownTable(rows));
