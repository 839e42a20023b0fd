import { fork, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { createServer, type AddressInfo } from "node:net";
import { mkdirSync, mkdtempSync, openSync, readFileSync, rmSync, statfsSync, writeFileSync } from "node:fs";
import { join } from "node:path";

import type { Random } from "../runtime/index.js";
import { connect, type KvClient, type NodeAddress, type NodeConfig, type NodeStatus } from "../server/index.js";
import { Links } from "./links.js";

const HOST = "127.0.0.1";
const TMPFS = 0x01021994;
const START_MS = 60_000;
/** A snapshot of a large state takes its time. */
const RPC_TIMEOUT_MS = 120_000;
/** Of the figures in /proc: always 100 a second on Linux. */
const TICK_MS = 10;

/** The arguments with which the program runs node `id`. */
export type ArgumentsOf = (id: number, nodes: Nodes) => readonly string[];

/** Those of `kvraft serve`. */
export function serving(settings: Partial<NodeConfig> = {}): ArgumentsOf {
  return (myid, nodes) => {
    const file = join(nodes.root, `node-${myid}.json`);
    const config: NodeConfig = { ...settings, myid, nodes: nodes.addressesFor(myid), dataDir: ".", logLevel: "warn" };
    writeFileSync(file, JSON.stringify(config));
    return ["serve", "--config", file];
  };
}

/** A cluster of processes on this machine, under a new directory that goes with it. Each sends a message once it serves. */
export class Nodes {
  readonly root: string;
  readonly addresses: readonly NodeAddress[];
  readonly #program: string;
  readonly #flags: readonly string[];
  readonly #argumentsOf: ArgumentsOf;
  readonly #children = new Map<number, ChildProcess>();
  #links: Links | null = null;

  private constructor(
    program: string,
    root: string,
    ports: readonly number[],
    argumentsOf: ArgumentsOf,
    flags: readonly string[],
  ) {
    this.#program = program;
    this.#flags = flags;
    this.root = root;
    this.#argumentsOf = argumentsOf;
    this.addresses = ports.map((port, i) => ({ id: i + 1, host: HOST, port }));
    // Whatever ends this process, nobody and nothing is left behind.
    process.once("exit", this.#onExit);
  }

  /** Starts none yet. `flags` are for Node.js. */
  static async prepare(
    program: string,
    folder: string,
    count: number,
    argumentsOf: ArgumentsOf,
    flags: readonly string[] = [],
  ): Promise<Nodes> {
    mkdirSync(folder, { recursive: true });
    if (statfsSync(folder).type === TMPFS) {
      throw new Error(`${folder} is in memory, where a sync costs nothing; name a folder on a disk with --dir`);
    }
    const ports = await freePorts(count);
    return new Nodes(program, mkdtempSync(join(folder, "kvraft-bench-")), ports, argumentsOf, flags);
  }

  /** Nodes that start from now on reach each other over links that can be slow and long. */
  async link(random: Random): Promise<Links> {
    return (this.#links = await Links.between(this.addresses, random));
  }

  /** What node `id` is told of where the nodes are. */
  addressesFor(id: number): readonly NodeAddress[] {
    return this.#links?.addressesFor(id) ?? this.addresses;
  }

  readonly #onExit = (): void => {
    for (const child of this.#children.values()) child.kill("SIGKILL");
    rmSync(this.root, { recursive: true, force: true });
  };

  get ids(): number[] {
    return this.addresses.map(({ id }) => id);
  }

  /** Ends when the node serves. */
  async start(id: number): Promise<void> {
    const log = openSync(join(this.root, `node-${id}.log`), "a");
    const child = fork(this.#program, this.#argumentsOf(id, this), {
      stdio: ["ignore", "ignore", log, "ipc"],
      execArgv: [...this.#flags],
    });
    this.#children.set(id, child);
    const ended = once(child, "exit").then(() => {
      throw new Error(`node ${id} ended: ${readFileSync(join(this.root, `node-${id}.log`), "utf8")}`);
    });
    await Promise.race([once(child, "message"), ended]);
    ended.catch(() => {});
  }

  async startAll(): Promise<void> {
    await Promise.all(this.ids.map((id) => this.start(id)));
  }

  process(id: number): ChildProcess {
    return this.#children.get(id) as ChildProcess;
  }

  kill(id: number): Promise<unknown> {
    this.process(id).kill("SIGKILL");
    return once(this.process(id), "exit");
  }

  connect(): KvClient {
    return connect({ nodes: this.addresses, limits: { rpcTimeoutMs: RPC_TIMEOUT_MS } });
  }

  /** Milliseconds of CPU time of each node so far, by id; null where the system does not say. */
  cpuMs(): number[] | null {
    const spent = this.ids.map((id) => cpuMsOf([this.process(id).pid as number]));
    return spent.includes(null) ? null : (spent as number[]);
  }

  /** Waits until `fits` holds of some node; returns its status. */
  async until(client: KvClient, fits: (status: NodeStatus) => boolean): Promise<NodeStatus> {
    for (const end = performance.now() + START_MS; performance.now() < end;) {
      for (const { status } of await client.status({ timeoutMs: 1000 }))
        if (status !== null && fits(status)) return status;
      await new Promise((resolve) => setTimeout(resolve, 10));
    }
    throw new Error("the cluster did not get there in a minute");
  }

  /** Kills what runs and removes the data. */
  async [Symbol.asyncDispose](): Promise<void> {
    process.off("exit", this.#onExit);
    const running = [...this.#children].filter(
      ([, { exitCode, signalCode }]) => exitCode === null && signalCode === null,
    );
    await Promise.all(running.map(([id]) => this.kill(id)));
    await this.#links?.close();
    rmSync(this.root, { recursive: true, force: true });
  }
}

/** Milliseconds of CPU time of these processes so far; null where the system does not say. */
export function cpuMsOf(pids: readonly number[]): number | null {
  try {
    return pids.reduce((sum, pid) => {
      const stat = readFileSync(`/proc/${pid}/stat`, "utf8");
      const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
      return sum + (Number(fields[11]) + Number(fields[12])) * TICK_MS;
    }, 0);
  } catch {
    return null;
  }
}

export const isLeader = ({ groups }: NodeStatus): boolean => groups["kv"]?.role === "leader";

/** Ports that are free now, all different. */
export async function freePorts(count: number): Promise<number[]> {
  const servers = Array.from({ length: count }, () => createServer().listen(0, HOST));
  await Promise.all(servers.map((server) => once(server, "listening")));
  const ports = servers.map((server) => (server.address() as AddressInfo).port);
  await Promise.all(servers.map((server) => new Promise((resolve) => server.close(resolve))));
  return ports;
}
