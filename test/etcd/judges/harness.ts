// The servers that the judges talk to: three `kvraft serve` processes with etcd's API, and a real etcd. All listen on
// loopback. They may be started in a test or in `beforeAll`, and are killed after the file's last test at the latest.
import { join } from "node:path";

import type { NodeAddress } from "../../../server/index.js";
import { addresses, freePorts, LocalCluster, type Child as Server } from "../../../tools/launcher/index.js";
import { PROGRAM } from "../../harness/process/processes.js";
import { adopt, Child, eventually, scratchDirectory, whileRunning } from "./children.js";
import { program } from "./programs.js";

export { Child, eventually, run, scratchDirectory } from "./children.js";
export { program } from "./programs.js";

export type Engine = "raft" | "paxos";

export interface ClusterOptions {
  /** Default: raft. */
  readonly engine?: Engine;
}

/** The election timeout is long, so that a busy machine causes no elections that a test has not asked for. */
const ELECTION_TIMEOUT = "2s";
const REQUEST_MS = 10_000;

/** Calls a method of the JSON gateway, such as `kv/range`. Throws unless the status is 200. */
export async function gateway<T>(url: string, path: string, request: object = {}): Promise<T> {
  const response = await fetch(`${url}/v3/${path}`, {
    method: "POST",
    body: JSON.stringify(request),
    signal: AbortSignal.timeout(REQUEST_MS),
  });
  if (!response.ok) throw new Error(`${url}/v3/${path}: ${response.status} ${await response.text()}`);
  return (await response.json()) as T;
}

/** Resolves once a server answers a linearizable read, which needs a leader. */
async function serves(server: Server, url: string): Promise<void> {
  await whileRunning(server, `${server.name} serves a read`, () => gateway(url, "kv/range", { key: btoa("ready") }));
}

/** Three nodes with the ids 1, 2 and 3. */
export class Cluster extends LocalCluster {
  /** The URLs for etcd's clients, in the order of the ids. */
  readonly urls: readonly string[];

  private constructor(nodes: readonly NodeAddress[], etcdPorts: readonly number[], options: ClusterOptions) {
    super({ script: PROGRAM, nodes, folder: scratchDirectory() });
    const { engine = "raft" } = options;
    this.urls = etcdPorts.map((port) => `http://127.0.0.1:${port}`);
    for (const [i, etcdPort] of etcdPorts.entries())
      this.configure(i + 1, { engine, etcdPort, electionTimeout: ELECTION_TIMEOUT });
  }

  /** Starts the nodes, and resolves once each of them serves reads. */
  static async start(options: ClusterOptions = {}): Promise<Cluster> {
    const cluster = new Cluster(await addresses(3), await freePorts(3), options);
    await cluster.restart(...cluster.ids);
    return cluster;
  }

  /** Linux shares the CPU equally between sessions. Without one of its own, a node starves beside the clients, which each have one. */
  protected override optionsOf() {
    return { hasGroup: true };
  }

  urlOf(id: number): string {
    return this.urls[id - 1] as string;
  }

  /** Starts nodes that are down on their old data, and resolves once they serve reads. That needs a majority. */
  async restart(...ids: readonly number[]): Promise<void> {
    await Promise.all(
      ids.map(async (id) => {
        const node = await this.start(id);
        adopt(node);
        await serves(node, this.urlOf(id));
      }),
    );
  }

  /** Resolves to the id of a running node that reports itself as the leader. */
  leader(): Promise<number> {
    return eventually("a node leads", async () => {
      for (const id of this.runningIds) {
        const status = await gateway<{ header: { member_id: string }; leader?: string }>(
          this.urlOf(id),
          "maintenance/status",
        );
        if (status.leader === status.header.member_id) return id;
      }
      return undefined;
    });
  }

  /** Kills the leader, and resolves to its id once another node leads. */
  async killLeader(): Promise<number> {
    const id = await this.leader();
    await this.kill(id);
    await this.leader();
    return id;
  }

  /** Kills all nodes. Throws if one has ended by itself. */
  async stop(): Promise<void> {
    await this.kill(...this.runningIds);
  }
}

/** Starts a real etcd of one member, and resolves once it serves reads. */
export async function startEtcd(flags: readonly string[] = []): Promise<{ url: string; stop(): Promise<unknown> }> {
  const [url, peer] = (await freePorts(2)).map((port) => `http://127.0.0.1:${port}`) as [string, string];
  const etcd = new Child(program("etcd"), [
    `--data-dir=${join(scratchDirectory(), "etcd")}`,
    `--listen-client-urls=${url}`,
    `--advertise-client-urls=${url}`,
    `--listen-peer-urls=${peer}`,
    `--initial-advertise-peer-urls=${peer}`,
    `--initial-cluster=default=${peer}`,
    ...flags,
  ]);
  await serves(etcd, url);
  return { url, stop: () => etcd.kill() };
}
