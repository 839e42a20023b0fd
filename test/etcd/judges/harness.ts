// The servers that the judges talk to: three `kvraft serve` processes with etcd's API, and a real etcd. All listen on
// loopback. They may be started in a test or in `beforeAll`, and are killed after the file's last test at the latest.
import { join } from "node:path";

import type { NodeAddress, NodeConfig } from "../../../server/index.js";
import {
  addresses,
  freePorts,
  LocalCluster,
  releaseDirectory,
  type Child as Server,
} from "../../../tools/launcher/index.js";
import { ROOT } from "../../harness/documents.js";
import { PROGRAM } from "../../harness/process/processes.js";
import { adopt, Child, eventually, scratchDirectory, whileRunning } from "./children.js";
import { gateway, type Identity } from "./gateway.js";
import { program } from "./programs.js";
import { LATEST_RELEASE } from "./setup.js";

export { Child, eventually, run, scratchDirectory } from "./children.js";
export { program } from "./programs.js";

export type Engine = "raft" | "paxos";

export interface ClusterOptions {
  /** Default: raft. */
  readonly engine?: Engine;
  /** The number of nodes. Default: 3. */
  readonly size?: number;
  /** Whether node 1 runs the latest release and reports etcd 3.5, as during an upgrade. */
  readonly isMixed?: boolean;
}

/** The election timeout is long, so that a busy machine causes no elections that a test has not asked for. */
const ELECTION_TIMEOUT = "2s";

interface Place {
  readonly nodes: readonly NodeAddress[];
  readonly etcdPorts: readonly number[];
}

/** Resolves once a server answers a linearizable read, which needs a leader. */
async function serves(server: Server, url: string, identify?: () => Promise<Identity>): Promise<void> {
  await whileRunning(server, `${server.name} serves a read`, async () =>
    gateway(url, "kv/range", { key: btoa("ready") }, await identify?.()),
  );
}

/** Nodes with the ids from 1 upwards, which any caller may use. */
export class Cluster extends LocalCluster {
  protected readonly scheme: string = "http";
  readonly #etcdPorts: readonly number[];

  protected constructor({ nodes, etcdPorts }: Place) {
    super({ script: PROGRAM, nodes, folder: scratchDirectory() });
    this.#etcdPorts = etcdPorts;
  }

  /** Starts the nodes, and resolves once each of them serves reads. */
  static async start(options: ClusterOptions = {}): Promise<Cluster> {
    return new Cluster(await Cluster.place(options.size)).begin(options);
  }

  protected static async place(size = 3): Promise<Place> {
    return { nodes: await addresses(size), etcdPorts: await freePorts(size) };
  }

  protected async begin({ engine = "raft", isMixed = false }: ClusterOptions): Promise<this> {
    if (isMixed) this.scripts.set(1, join(releaseDirectory(ROOT, LATEST_RELEASE), "kvraft.cjs"));
    for (const [i, etcdPort] of this.#etcdPorts.entries()) {
      this.configure(i + 1, {
        engine,
        etcdPort,
        electionTimeout: ELECTION_TIMEOUT,
        ...(isMixed && i === 0 && { etcdVersion: "3.5.30" }),
        ...this.credentialsOf(i + 1),
        ...this.portSettings(),
      });
    }
    await this.restart(...this.ids);
    return this;
  }

  /** Returns the settings with which a node authenticates. */
  protected credentialsOf(_id: number): Partial<NodeConfig> {
    return {};
  }

  /** Returns further settings of the etcd port. */
  protected portSettings(): Partial<NodeConfig> {
    return {};
  }

  /** Resolves to an identity with every right. A login goes to `url`. */
  rootOn(_url: string): Promise<Identity> {
    return Promise.resolve({});
  }

  /** The URLs for etcd's clients, in the order of the ids. */
  get urls(): readonly string[] {
    return this.#etcdPorts.map((port) => `${this.scheme}://127.0.0.1:${port}`);
  }

  /** Calls a method of a node's JSON gateway, with every right. */
  async call<T>(id: number, path: string, request: object = {}): Promise<T> {
    const url = this.urlOf(id);
    return gateway<T>(url, path, request, await this.rootOn(url));
  }

  /**
   * Linux shares the CPU equally between sessions. Without one of its own, a node starves beside the clients, which
   * each have one.
   */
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
        await serves(node, this.urlOf(id), () => this.rootOn(this.urlOf(id)));
      }),
    );
  }

  /** Resolves to the id of a running node that reports itself as the leader. */
  leader(): Promise<number> {
    return eventually("a node leads", async () => {
      for (const id of this.runningIds) {
        const status = await this.call<{ header: { member_id: string }; leader?: string }>(id, "maintenance/status");
        if (status.leader === status.header.member_id) return id;
      }
      return undefined;
    });
  }

  /** Kills all nodes. Throws if one has ended by itself. */
  async stop(): Promise<void> {
    await this.kill(...this.runningIds);
  }
}

/** Starts a real etcd of one member, and resolves once it serves reads. */
export async function startEtcd(
  flags: readonly string[] = [],
  binary = program("etcd"),
): Promise<{ url: string; stop(): Promise<unknown> }> {
  const [url, peer] = (await freePorts(2)).map((port) => `http://127.0.0.1:${port}`) as [string, string];
  const etcd = new Child(binary, [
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
