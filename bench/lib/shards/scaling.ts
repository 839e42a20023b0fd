// The part "scaling" of the benchmark `shards`. It measures throughput over the number of shard groups, in virtual
// time. Every server has its own machine with one CPU, a disk with the real write-ahead log, and network links. Clients
// take no CPU time. Each caller puts a random key, waits for the reply, and repeats.

import { Clerks, makeClerk, startKVServer, type Clerk } from "../../../kvraft/internal.js";
import { makeService, type Service } from "../../../labrpc/internal.js";
import { NO_LIMITS } from "../../../service/internal.js";
import { firstConfig, joinGroups, makeRouter, ShardController, startShardServer } from "../../../shards/internal.js";
import type { ShardOptions } from "../../../shards/internal.js";
import { Cluster, LinkNetwork, Machine, simulate, type Process, type SimRuntime } from "../../../sim/internal.js";
import { openStorage } from "../../../storage/index.js";
import { grouped, markdownTable } from "../figures.js";
import { plotScaling } from "./plot.js";

const NODES = 3;
const SHARDS = 256;
const KEYS = 100_000;
const VALUE = "x".repeat(256);
const CALLERS_PER_GROUP = 512;
const WARM_UP_MS = 150;
const MEASURE_MS = 400;
/** The CPU time of a request, in addition to that of its bytes. */
const REQUEST_MS = 0.03;
const MODEL = {
  processor: { bytesPerMs: 20_000 },
  disk: { writeMs: [0.02, 0.05], syncMs: [0.5, 1], bytesPerMs: 500_000 },
  conditions: { delayMs: [0.2, 0.3], bytesPerMs: 125_000 },
} as const;

/** The first three machines hold the map, and each further three form a shard group. */
class Node extends Machine {
  protected override run(process: Process): void {
    void this.#serve(process);
  }

  async #serve(process: Process): Promise<void> {
    const me = process.me % NODES;
    const persister = await openStorage({ dir: "data", disk: process.disk, runtime: process });
    const server = (process.me < NODES ? startKVServer : startShardServer)({
      me,
      persister,
      runtime: process,
      maxRaftState: -1,
      config: { lossyNetwork: false },
      servers: process.servers.slice(process.me - me, process.me - me + NODES),
      limits: { ...NO_LIMITS, historyBytes: 1 << 20 },
    });
    process.serve(this.#charged(server.raft.service), this.#charged(server.service));
  }

  /** Wraps a service so that each request costs the machine REQUEST_MS of CPU time. */
  #charged({ name, handlers }: Service): Service {
    const charged = Array.from(handlers, ([method, handler]) => {
      const handle = (args: unknown): unknown => {
        this.processor?.work(REQUEST_MS);
        return handler(args);
      };
      return [method, handle] as const;
    });
    return makeService(name, Object.fromEntries(charged));
  }
}

async function putsPerSecond(simulation: SimRuntime, groups: number, clients: number): Promise<number> {
  const { clock, random } = simulation;
  const runtime = { clock, random, atTickEnd: (run: () => void): void => void clock.setTimeout(run, 0) };
  const servers = NODES * (groups + 1);
  const network = new LinkNetwork(simulation, { conditions: MODEL.conditions });
  const context = { runtime: simulation, network, servers, disk: MODEL.disk, processor: MODEL.processor };
  const cluster = new Cluster(network, servers, (number) => new Node(number, context));
  for (const machine of cluster.machines) machine.start();
  const optionsOf = (client: number): ShardOptions => {
    const ends = cluster.clientEnds(client);
    const endsAt = (group: number): typeof ends => ends.slice(NODES * group, NODES * (group + 1));
    return { runtime, map: makeClerk(endsAt(0), { runtime }), endsOf: ({ name }) => endsAt(Number(name)) };
  };
  const controller = new ShardController(optionsOf(clients));
  const members = Array.from({ length: groups }, (_, i) => ({ name: `${i + 1}`, servers: [`group ${i + 1}`] }));
  await controller.init(joinGroups(firstConfig(SHARDS), members));
  await controller.resume();
  const pools = Array.from({ length: clients }, (_, i) => new Clerks([], { runtime }, () => makeRouter(optionsOf(i))));
  let puts = 0;
  let isOver = false;
  const call = async (clerk: Clerk): Promise<void> => {
    for (; ; puts++) {
      if (isOver) return;
      await clerk.put(`user:${random.int(1, KEYS)}`, VALUE);
    }
  };
  for (let i = 0; i < CALLERS_PER_GROUP * groups; i++) void call((pools[i % clients] as Clerks).make());
  await clock.sleep(WARM_UP_MS);
  const before = puts;
  await clock.sleep(MEASURE_MS);
  isOver = true;
  return ((puts - before) * 1000) / MEASURE_MS;
}

/** Returns a table and a plot. Linear scaling is measured against the first of `groupCounts`. */
export async function measureScaling(
  groupCounts: readonly number[],
  clients: number,
): Promise<{ table: string; svg: string }> {
  const points: { groups: number; perSecond: number; linear: number }[] = [];
  for (const groups of groupCounts) {
    const perSecond = await simulate({ seed: 1 }, (simulation) => putsPerSecond(simulation, groups, clients));
    const [first = { groups, perSecond }] = points;
    points.push({ groups, perSecond, linear: (first.perSecond * groups) / first.groups });
  }
  const rows = points.map(({ groups, perSecond, linear }) => [
    `${groups}`,
    grouped(perSecond),
    `${Math.round((100 * perSecond) / linear)} %`,
  ]);
  return {
    table: markdownTable([["groups", "simulated puts a second", "of linear"], ...rows]),
    svg: plotScaling(points),
  };
}
