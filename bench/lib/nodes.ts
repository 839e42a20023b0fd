// Runs the real node processes of a benchmark on loopback, and reads their status and CPU time.

import type { ChildProcess } from "node:child_process";
import { mkdirSync, readFileSync, statfsSync } from "node:fs";

import type { Random } from "../../runtime/index.js";
import { connect, type KvClient, type NodeAddress, type NodeConfig, type NodeStatus } from "kvraft/server";
import { addresses, LocalCluster, until } from "../../tools/launcher/index.js";
import type { LocalClusterOptions, ProgramOptions } from "../../tools/launcher/index.js";
import { Links } from "../../test/harness/process/links.js";
import { PROGRAM } from "./package.js";

/** The module that `--import` loads into a node, so that `ask` of goals.ts can take readings. */
export const PROBE = new URL("./probe.js", import.meta.url).href;
const TMPFS = 0x01021994;
const WAIT_MS = 60_000;
const POLL_MS = 10;
/** The unit of the CPU times in /proc, which is the same on every Linux. */
const TICK_MS = 10;

/** Returns the arguments with which the program runs node `id`. */
export type ArgumentsOf = (id: number, nodes: Nodes) => readonly string[];

/** Returns the arguments of `kvraft serve` with these settings. */
export function serving(settings: Partial<NodeConfig> = {}): ArgumentsOf {
  return (id, nodes) => {
    nodes.configure(id, { ...settings, nodes: nodes.addressesFor(id), logLevel: "warn" });
    return ["serve", "--config", nodes.configOf(id)];
  };
}

/** The cluster of a benchmark. Its data are on a real disk, and its links can be slowed down. */
export class Nodes extends LocalCluster {
  readonly #argumentsOf: ArgumentsOf;
  readonly #nodeFlags: readonly string[];
  #links: Links | null = null;

  private constructor(options: LocalClusterOptions, argumentsOf: ArgumentsOf, nodeFlags: readonly string[]) {
    super(options);
    this.#argumentsOf = argumentsOf;
    this.#nodeFlags = nodeFlags;
  }

  /** Starts no node yet. `nodeFlags` are flags for Node.js itself. */
  static async prepare(
    script: string,
    folder: string,
    count: number,
    argumentsOf: ArgumentsOf,
    nodeFlags: readonly string[] = [],
  ): Promise<Nodes> {
    mkdirSync(folder, { recursive: true });
    if (statfsSync(folder).type === TMPFS) {
      throw new Error(`${folder} is in memory, where a sync costs nothing; name a folder on a disk with --dir`);
    }
    return new Nodes({ script, folder, nodes: await addresses(count) }, argumentsOf, nodeFlags);
  }

  /** Nodes that start from now on reach each other through proxies, which can add delay and limit bandwidth. */
  async link(random: Random): Promise<Links> {
    return (this.#links = await Links.between(this.nodes, random));
  }

  /** Returns the addresses at which node `id` reaches the nodes. */
  addressesFor(id: number): readonly NodeAddress[] {
    return this.#links?.addressesFor(id) ?? this.nodes;
  }

  process(id: number): ChildProcess {
    return this.running(id).process;
  }

  connect(): KvClient {
    return connect({ nodes: this.nodes });
  }

  /**
   * Returns each node's CPU time so far in milliseconds, in the order of the ids. Null if a node is down, or without
   * /proc.
   */
  cpuMs(): number[] | null {
    if (this.runningIds.length < this.nodes.length) return null;
    const spent = this.ids.map((id) => cpuMsOf([this.running(id).pid]));
    return spent.includes(null) ? null : (spent as number[]);
  }

  /** Resolves to the status of a node as soon as one fits. */
  until(client: KvClient, fits: (status: NodeStatus) => boolean): Promise<NodeStatus> {
    const find = async (): Promise<NodeStatus | null | undefined> => {
      const samples = await client.status({ timeoutMs: 1000 });
      return samples.find(({ status }) => status !== null && fits(status))?.status;
    };
    return until(WAIT_MS, "a node has the expected status", find, POLL_MS);
  }

  /** Begins the cluster, which needs all nodes, and then stops node `id`. */
  async beginWithout(id: number): Promise<void> {
    await Promise.all(this.ids.map((each) => this.start(each)));
    await using client = this.connect();
    for (const each of this.ids) await this.until(client, (status) => status.id === each && status.isAdmitted);
    await this.terminate(id);
  }

  override async close(): Promise<void> {
    await super.close();
    await this.#links?.close();
  }

  protected override argumentsOf(id: number): readonly string[] {
    return this.#argumentsOf(id, this);
  }

  protected override optionsOf(): Partial<ProgramOptions> {
    return { nodeFlags: this.#nodeFlags };
  }
}

/** Starts three `kvraft serve`, and waits for their leader. */
export async function startNodes(folder: string, argumentsOf = serving(), nodeFlags?: string[]): Promise<Nodes> {
  const nodes = await Nodes.prepare(PROGRAM, folder, 3, argumentsOf, nodeFlags);
  try {
    await nodes.startAll();
    await using client = nodes.connect();
    await nodes.until(client, isLeader);
  } catch (error) {
    await nodes.close();
    throw error;
  }
  return nodes;
}

export const addressesOf = (nodes: Nodes): string[] => nodes.ids.map((id) => nodes.addressOf(id));

/** Returns the CPU time of these processes so far in milliseconds, or null on a system without /proc. */
export function cpuMsOf(pids: readonly number[]): number | null {
  try {
    return pids.reduce((sum, pid) => {
      const stat = readFileSync(`/proc/${pid}/stat`, "utf8");
      const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
      const [userTicks, systemTicks] = fields.slice(11);
      return sum + (Number(userTicks) + Number(systemTicks)) * TICK_MS;
    }, 0);
  } catch {
    return null;
  }
}

export const isLeader = ({ groups }: NodeStatus): boolean => groups["kv"]?.role === "leader";
