// The ways in which a program gets its Clerk. Each uses only one build's own simulator, servers and Clerk.

import { tracingChannel } from "node:diagnostics_channel";

import type { Clerk } from "../../../kvraft/index.js";
import type { Clock } from "../../../runtime/index.js";
import type { Cluster, SimRuntime } from "../../../sim/index.js";
import type { SimulatedCluster } from "../../../testing/index.js";
import { scratch } from "../../harness/process/nodes.js";
import type { Build } from "../build.js";
import { HOUR_MS } from "./methods/method.js";
import type { Program } from "./program.js";
import { CHANNEL } from "./subscriber.js";

export interface Store {
  readonly clock: Clock;
  readonly clerk: Clerk;
  /** A second client, or `clerk` if the store has only one. */
  readonly other: Clerk;
  /** The Clerk's default timeout, if a program can outlast it. */
  readonly shortTimeoutMs?: number;
  /** Begins an outage, and returns the function that ends it. */
  readonly fail: () => () => void;
}

export interface Hosted<T> {
  readonly result: T;
  /** What `simulateStore` has said about the run. */
  readonly verdict?: string;
}

/** `timingSeed` decides the simulated latencies. */
type Host = <T>(
  build: Build,
  program: Program,
  timingSeed: number,
  body: (store: Store) => Promise<T>,
) => Promise<Hosted<T>>;

const CONDITIONS = { delayMs: [0.2, 0.5] } as const;
const SHORT_TIMEOUT_MS = 1000;

const withMakeClerk: Host = (build, program, seed, body) =>
  // The adapters read the wall clock, so the globals must be virtual.
  build.load("kvraft/sim").simulate({ seed, globals: "virtual" }, async (runtime: SimRuntime) => {
    const cluster = startCluster(build, runtime, program.servers);
    Object.assign(runtime, { tracer: tracingChannel(CHANNEL) });
    const [clerk, other] = [0, 1].map((client) =>
      build.load("kvraft/kvraft").makeClerk(cluster.clientEnds(client), { runtime }),
    );
    const cutLinks = (): (() => void) => {
      const links = cluster.machines.flatMap(({ number }) => cluster.clientLinks(0, number));
      for (const link of links) link.cut();
      return () => links.forEach((link) => link.heal());
    };
    const fail = () => (program.outage === "cut links" ? cutLinks() : crash(cluster.machines));
    return { result: await body({ clock: runtime.clock, clerk, other, fail }) };
  });

function startCluster(build: Build, runtime: SimRuntime, servers: number): Cluster {
  return build.load("kvraft/sim").startCluster(runtime, {
    servers,
    disk: { syncMs: [3, 6] },
    conditions: CONDITIONS,
    run: async (process) => {
      const { me, servers, disk } = process;
      const persister = await build.load("kvraft/server").openStorage({ dir: "/data", disk, runtime: process });
      const options = { me, servers, persister, maxRaftState: -1, runtime: process };
      const server = build.load("kvraft/kvraft").startKVServer(options);
      process.serve(server.service, server.raft.service);
    },
  });
}

function crash(machines: readonly { crash(losesDisk: boolean): void; start(): void }[]): () => void {
  for (const machine of machines) machine.crash(false);
  return () => machines.forEach((machine) => machine.start());
}

const withSimulateStore: Host = async (build, program, seed, body) => {
  const options = { seed, servers: program.servers, conditions: CONDITIONS, shrink: false, pageDir: scratch() };
  let result: Awaited<ReturnType<typeof body>> | undefined;
  try {
    await build.load("kvraft/testing").simulateStore(options, async (cluster: SimulatedCluster) => {
      const clerk = cluster.clerk();
      const other = cluster.clerk();
      const machines = cluster.servers.map((server) => cluster.machine(server));
      const fail = () => (program.outage === "cut links" ? cluster.partition([clerk]) : crash(machines));
      result = await body({ clock: cluster.clock, clerk, other, fail });
    });
    return { result: result!, verdict: "passed" };
  } catch (error) {
    if (result === undefined) throw error;
    return { result, verdict: (error as Error).message.split("\n")[0] };
  }
};

function noOutage(): never {
  throw new Error("a store in memory has no outage");
}

const withOpenStore: Host = async (build, _program, _seed, body) => {
  await using clerk: Clerk = await build.load("kvraft/server").openStore({ timeoutMs: HOUR_MS });
  const { clock } = build.load("kvraft").realRuntime();
  return { result: await body({ clock, clerk, other: clerk, fail: noOutage }) };
};

const withSimulatedOpenStore: Host = (build, _program, seed, body) => {
  const { openStore } = build.load("kvraft/server");
  return build.load("kvraft/sim").simulate({ seed, globals: "virtual" }, async (runtime: SimRuntime) => {
    await using clerk: Clerk = await openStore({ runtime, timeoutMs: SHORT_TIMEOUT_MS });
    const store = { clock: runtime.clock, clerk, other: clerk, shortTimeoutMs: SHORT_TIMEOUT_MS, fail: noOutage };
    return { result: await body(store) };
  });
};

export const RUN_WITH: Readonly<Record<Program["host"], Host>> = {
  makeClerk: withMakeClerk,
  simulateStore: withSimulateStore,
  openStore: withOpenStore,
  "simulated openStore": withSimulatedOpenStore,
};
