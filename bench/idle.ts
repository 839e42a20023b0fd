/**
 * Measures the CPU time that idle clients cost three nodes, for this version and for another (`--rival`) at the same
 * time. See --help.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";

import type { KvClient } from "../server/index.js";
import { beginBenchmark } from "./lib/command.js";
import { markdownTable } from "./lib/figures.js";
import { isLeader, Nodes, serving } from "./lib/nodes.js";
import { INSTALLED, loadPackage, loadRival, RIVAL_VERSIONS, type Package } from "./lib/package.js";

/** After this time the clients' spare connections are dormant, and V8 has compiled what remains. */
const SETTLE_MS = 15_000;

const HELP = `npm run bench -- idle [options]

  --rival 0.13.0      a release (${RIVAL_VERSIONS}), or the folder of another clone
  --clients 256       each has its own connections, and has made one put
  --seconds 20        the length of each measurement
  --dir build/bench   where the data are, on a disk; removed afterwards
`;

const { values: options } = parseArgs({
  options: {
    rival: { type: "string", default: "0.13.0" },
    clients: { type: "string", default: "256" },
    seconds: { type: "string", default: "20" },
    dir: { type: "string", default: "build/bench" },
    help: { type: "boolean", default: false },
  },
});

/** Returns the fraction of one core that all nodes together use. */
async function shareOf(nodes: Nodes): Promise<number> {
  const spentMs = (): number => nodes.cpuMs()?.reduce((sum, ms) => sum + ms) ?? NaN;
  const ms = Number(options.seconds) * 1000;
  await sleep(SETTLE_MS);
  const before = spentMs();
  await sleep(ms);
  return (spentMs() - before) / ms;
}

async function measure({ name, script, connect }: Package): Promise<string[]> {
  await using nodes = await Nodes.prepare(script, options.dir, 3, serving());
  await nodes.startAll();
  const first = connect({ nodes: nodes.nodes });
  await nodes.until(first, isLeader).finally(() => first.close());
  const alone = await shareOf(nodes);
  const clients: KvClient[] = [];
  while (clients.length < Number(options.clients)) {
    const client = connect({ nodes: nodes.nodes });
    clients.push(client);
    await client.clerk.put("key", "value");
  }
  const withClients = await shareOf(nodes);
  await Promise.all(clients.map((client) => client.close()));
  return [name, ...[alone, withClients - alone].map((share) => `${(100 * share).toFixed(1)} %`)];
}

beginBenchmark(options, HELP);
const packages = [await loadPackage("kvraft", INSTALLED), await loadRival(options.rival)];
const header = ["version", "share of a core without clients", `added by ${options.clients} idle clients`];
console.log(markdownTable([header, ...(await Promise.all(packages.map(measure)))]));
