// The ways in which a program gets its Clerk. Each uses only one build's own simulator, servers and Clerk.

import { tracingChannel } from "node:diagnostics_channel";

import type { Clerk } from "../../../kvraft/index.js";
import type { Clock } from "../../../runtime/index.js";
import type { Cluster, Process, SimRuntime, Sockets } from "../../../sim/index.js";
import type { SimulatedCluster } from "../../../testing/index.js";
import { scratch } from "../../harness/process/nodes.js";
import type { Build } from "../build.js";
import { SECRET } from "../cluster.js";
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
/** Heartbeats keep a simulation going for ever, so a program that has not ended by this virtual time fails. */
const LIMIT_MS = 300_000;
/** A new node has reached its cluster version by then. */
const STARTED_MS = 5000;

/** The adapters read the wall clock, so the globals must be virtual. */
function simulate<T>(build: Build, seed: number, main: (runtime: SimRuntime) => Promise<T>): Promise<T> {
  return build.load("kvraft/sim").simulate({ seed, globals: "virtual", limitMs: LIMIT_MS }, main);
}

const withMakeClerk: Host = (build, program, seed, body) =>
  simulate(build, seed, async (runtime) => {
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
  throw new Error("this host has no outage");
}

const withOpenStore: Host = async (build, _program, _seed, body) => {
  await using clerk: Clerk = await build.load("kvraft/server").openStore({ timeoutMs: HOUR_MS });
  const { clock } = build.load("kvraft").realRuntime();
  return { result: await body({ clock, clerk, other: clerk, fail: noOutage }) };
};

const withSimulatedOpenStore: Host = (build, program, seed, body) => {
  const { openStore } = build.load("kvraft/server");
  return simulate(build, seed, async (runtime) => {
    await using clerk: Clerk = await openStore({ runtime, timeoutMs: SHORT_TIMEOUT_MS, ...program.limits });
    const store = { clock: runtime.clock, clerk, other: clerk, shortTimeoutMs: SHORT_TIMEOUT_MS, fail: noOutage };
    return { result: await body(store) };
  });
};

/** The program calls the Clerk of the node or of a client, and the other one is its second client. */
const withNode: Host = (build, program, seed, body) =>
  simulate(build, seed, async (runtime) => {
    const { startCluster } = build.load("kvraft/sim");
    const { startNode, connect } = build.load("kvraft/server");
    // The two machines only lend their sockets: "s0" to the node, and "s1" to the client.
    const sockets: Sockets[] = [];
    const run = (process: Process): void => void sockets.push(process.sockets);
    startCluster(runtime, { servers: 2, conditions: CONDITIONS, run });
    const cluster = { runtime, nodes: [{ id: 1, host: "s0", port: 7001 }], secret: SECRET };
    const on = (machine: number) => ({ ...cluster, sockets: sockets[machine] });

    await using node = await startNode({ ...on(0), ...program.limits, myid: 1, enableDataPersistence: false });
    await runtime.clock.sleep(STARTED_MS);
    await using client = connect(on(1));

    const [clerk, other] = program.host === "connect" ? [client.clerk, node.clerk] : [node.clerk, client.clerk];
    return { result: await body({ clock: runtime.clock, clerk, other, fail: noOutage }) };
  });

export const RUN_WITH: Readonly<Record<Program["host"], Host>> = {
  makeClerk: withMakeClerk,
  simulateStore: withSimulateStore,
  openStore: withOpenStore,
  "simulated openStore": withSimulatedOpenStore,
  connect: withNode,
  startNode: withNode,
};
