/**
 * This version beside another cluster under the same loads, in turns of about a second: shared machines change their speed from
 * minute to minute, and so both sides meet the same. See --help.
 */
import { spawn, type ChildProcess } from "node:child_process";
import { mkdirSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";

import { table } from "../cli/table.js";
import { hasEtcd, PACKAGES } from "./etcd/cluster.js";
import { percentile } from "./figures.js";
import { etcdSide, kvraftSide, ratioOf, takeTurn, warmUp, watchHost } from "./sides.js";
import type { Side, SideFigures, SideLoad, Turn } from "./sides.js";

const BUILD = fileURLToPath(new URL("..", import.meta.url));

const HELP = `npm run bench:etcd -- [options]

  --rival etcd           needs Debian's ${PACKAGES};
                         or the folder "build" of another version, made there with: node compile.mjs build bench
  --loads 256,256x256,64,1   clients; with x and how many connections to each node they have, else one for all
  --mixes put,get        gets are linearizable; there are also lock and transaction
  --seconds 1            of each turn, after a quarter of that to warm up
  --rounds 10            each side has so many turns with each load
  --warm-up 10           seconds of load for each side before all that, in which V8 compiles
  --busy 0               other programs that run meanwhile, each of which keeps a core busy
  --delay 0              milliseconds from node to node; only beside another version
  --dir build/bench      where the data are, on a disk; removed afterwards
`;

const { values: options } = parseArgs({
  options: {
    rival: { type: "string", default: "etcd" },
    loads: { type: "string", default: "256,256x256,64,1" },
    mixes: { type: "string", default: "put,get" },
    seconds: { type: "string", default: "1" },
    rounds: { type: "string", default: "10" },
    "warm-up": { type: "string", default: "10" },
    busy: { type: "string", default: "0" },
    delay: { type: "string", default: "0" },
    dir: { type: "string", default: "build/bench" },
    help: { type: "boolean", default: false },
  },
});

async function measure(sides: readonly [Side, Side], load: SideLoad): Promise<Turn[]> {
  const seconds = Number(options.seconds);
  // Nobody's first turn counts.
  for (const side of sides) await side.measure(load, seconds);
  const turns: Turn[] = [];
  for (let round = 0; round < Number(options.rounds); round++) turns.push(await takeTurn(sides, load, seconds, round));
  return turns;
}

function rowOf({ mix, clients, connections }: SideLoad, turns: readonly Turn[]): string[] {
  const median = (values: readonly number[]): number => percentile(values, 0.5);
  const ratios = turns.map(ratioOf);
  const pair = (field: keyof SideFigures, digits: number): string =>
    [0, 1]
      .map((side) => median(turns.map((turn) => turn[side]![field])))
      .map((value) => (digits === 0 ? Math.round(value).toLocaleString("en") : value.toFixed(digits)))
      .join(" / ");
  const spread = `${percentile(ratios, 0.1).toFixed(2)} to ${percentile(ratios, 0.9).toFixed(2)}`;
  const who = `${clients} ${clients === 1 ? "client" : "clients"}, ${connections === clients ? "a connection each" : "one connection"}`;
  return [
    clients === 1 ? "1 client" : who,
    mix,
    `${median(ratios).toFixed(2)} (${spread})`,
    pair("perSecond", 0),
    pair("p99Ms", 1),
    pair("cpuMicros", 0),
  ];
}

/** Other programs, each in a session of its own: the system shares the processor among these. */
function startPrograms(count: number): ChildProcess[] {
  const apart = { detached: true, stdio: "ignore" } as const;
  const programs = Array.from({ length: count }, () => spawn(process.execPath, ["-e", "for (;;);"], apart));
  process.once("exit", () => programs.forEach((program) => program.kill("SIGKILL")));
  return programs;
}

async function main(): Promise<void> {
  const { rival, dir } = options;
  if (rival === "etcd" && !(await hasEtcd())) throw new Error(`install ${PACKAGES}, or name another --rival`);
  const delayMs = Number(options.delay);
  if (rival === "etcd" && delayMs > 0) throw new Error("--delay needs another version as --rival");
  mkdirSync(dir, { recursive: true });
  await using own = await kvraftSide("kvraft", BUILD, dir, delayMs);
  await using other =
    rival === "etcd" ? await etcdSide(dir) : await kvraftSide("the other version", rival, dir, delayMs);
  for (const side of [own, other]) await warmUp(side, Number(options["warm-up"]));
  const programs = startPrograms(Number(options.busy));
  const describeHost = watchHost();
  const rows = [["load", "", `ratio (spread)`, `operations a second`, "p99 in ms", "processor µs for one"]];
  for (const text of options.loads.split(",")) {
    const [clients, connections = 1] = text.split("x").map(Number) as [number, number?];
    for (const mix of options.mixes.split(",") as SideLoad["mix"][]) {
      const load = { mix, clients, connections };
      rows.push(rowOf(load, await measure([own, other], load)));
      console.error((rows.at(-1) as string[]).join("  "));
    }
  }
  console.log(`${own.name} / ${other.name}: medians of ${options.rounds} turns; three nodes and the load on loopback`);
  console.log(table(rows));
  if (programs.length > 0) console.log(`beside ${programs.length} other programs that keep a core busy each`);
  for (const program of programs) program.kill("SIGKILL");
  console.log(describeHost());
}

for (const signal of ["SIGINT", "SIGTERM"] as const) process.once(signal, () => process.exit(130));
if (options.help) console.log(HELP);
else await main();
