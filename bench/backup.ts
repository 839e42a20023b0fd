/**
 * An online backup of a large store under writes: its speed, its cost in memory, and its elections. Three `kvraft serve` processes
 * with synced disks on loopback, and this process as the reader. See --help.
 */
import { availableParallelism, loadavg } from "node:os";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";

import { readParts } from "../server/backup/format.js";
import { ask, countElections, finding, findingsTable, MB, megabytes, type Finding } from "./goals.js";
import { isLeader, Nodes, serving } from "./nodes.js";
import { residentOf } from "./resident.js";
import { fillState, runSteadyLoad } from "./steady-load.js";

const PROGRAM = fileURLToPath(new URL("../tools/cli/main.js", import.meta.url));
const PROBE = new URL("./probe.js", import.meta.url).href;
const VALUE_BYTES = 4000;
const PUTS_PER_SECOND = 200;
const MAX_GROWTH_BYTES = 200 * MB;

const HELP = `npm run bench -- backup [options]

  --megabytes 1000    the size of the store
  --dir build/bench   where the data are, on a disk; removed afterwards
`;

const { values: options } = parseArgs({
  options: {
    megabytes: { type: "string", default: "1000" },
    dir: { type: "string", default: "build/bench" },
    help: { type: "boolean", default: false },
  },
});

async function measure(): Promise<Finding[]> {
  const bytes = Number(options.megabytes) * MB;
  const flags = ["--max-old-space-size=4096", "--import", PROBE];
  await using nodes = await Nodes.prepare(PROGRAM, options.dir, 3, serving({ maxStateBytes: 2 * bytes }), flags);
  await nodes.startAll();
  await using client = nodes.connect();
  const plan = { keys: Math.ceil(bytes / VALUE_BYTES), valueBytes: VALUE_BYTES, putsPerSecond: PUTS_PER_SECOND };
  await fillState([client.clerk], plan);
  const { id } = await nodes.until(client, isLeader);
  const pids = [nodes.process(id).pid as number, process.pid];
  const before = pids.map(residentOf);
  let peaks = before;
  let read = 0;
  let seconds = 0;
  const backUp = async (): Promise<void> => {
    const begun = performance.now();
    for await (const part of readParts(client.backup())) {
      if (part.type === "snapshot") read += part.bytes.length;
      peaks = pids.map((pid, i) => Math.max(peaks[i] as number, residentOf(pid)));
    }
    seconds = (performance.now() - begun) / 1000;
  };
  await ask(nodes, id, "pause");
  const { result: puts, elections } = await countElections(nodes, client, async () => {
    const load = runSteadyLoad([client.clerk], { ...plan, seconds: 600 }, () => seconds > 0);
    return (await Promise.all([load, backUp()]))[0];
  });
  const pause = await ask(nodes, id, "pause");
  const growthOf = (name: string, i: number): Finding => {
    const growth = (peaks[i] as number) - (before[i] as number);
    const holds = Number.isNaN(growth) ? null : growth < MAX_GROWTH_BYTES;
    return finding(
      `peak growth of the ${name}'s memory`,
      megabytes(growth),
      `under ${megabytes(MAX_GROWTH_BYTES)}`,
      holds,
    );
  };
  return [
    finding("backup, read and verified", `${megabytes(read)} in ${seconds.toFixed(1)} s`),
    ...["leader", "reader"].map(growthOf),
    finding("elections", `${elections}`, "0", elections === 0),
    finding("longest pause of the leader", `${pause.ownMs.toFixed(0)} ms`),
    finding("p50 and p99 of puts meanwhile", `${puts.p50Ms.toFixed(0)}, ${puts.p99Ms.toFixed(0)} ms`),
    finding("puts that failed", `${puts.failed} of ${puts.puts}`, "0", puts.failed === 0),
  ];
}

for (const signal of ["SIGINT", "SIGTERM"] as const) process.once(signal, () => process.exit(130));
if (options.help) console.log(HELP);
else {
  const findings = await measure();
  const load = (loadavg()[0] as number).toFixed(1);
  console.log(`${availableParallelism()} cores with a load of ${load}, node ${process.version}`);
  console.log(findingsTable(findings));
}
