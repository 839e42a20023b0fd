import { forkRandom, type Runtime } from "../../../runtime/index.js";
import { connect, type ClientOptions, type KvClient, type KvNode, type NodeAddress } from "../../../server/internal.js";
import { Cluster, LinkNetwork, socketsOf, type ClusterOptions } from "../../../sim/internal.js";
import { addressesOf, SECRET } from "./addresses.js";
import { NodeMachine, type NodeFailure, type NodeSettings } from "./machine.js";

/** How often those who wait for something look. */
const LOOK_MS = 5;

export interface NodeClusterOptions extends Pick<ClusterOptions, "conditions" | "disk" | "processor"> {
  /** Their ids count from 1. Default 3. */
  readonly nodes?: number;
  /** Of every node. */
  readonly settings?: NodeSettings;
}

/**
 * A cluster of whole nodes in virtual time, with all that lies between their sockets and their disks: transport, admission,
 * groups, forwarding, the watch over the disk. Nodes go by their ids.
 */
export class NodeCluster {
  readonly runtime: Runtime;
  readonly cluster: Cluster<NodeMachine>;
  readonly addresses: readonly NodeAddress[];
  /** Why groups stopped by themselves. */
  readonly failures: NodeFailure[] = [];
  readonly secret = SECRET;
  readonly #settings: NodeSettings;
  #clients = 0;

  /** Starts no node yet. */
  constructor(runtime: Runtime, options: NodeClusterOptions = {}) {
    const { nodes: count = 3, settings = {}, conditions = {}, disk = {}, processor } = options;
    this.runtime = runtime;
    this.#settings = settings;
    this.addresses = addressesOf(count, 1);
    const network = new LinkNetwork(runtime, { conditions });
    const { addresses, failures } = this;
    const context = { runtime, network, disk, processor, addresses, failures };
    this.cluster = new Cluster(network, count, (server) => new NodeMachine(server, context, this.#settings));
  }

  /** Starts all nodes at once. */
  static async start(runtime: Runtime, options?: NodeClusterOptions): Promise<NodeCluster> {
    const cluster = new NodeCluster(runtime, options);
    await cluster.startAll();
    return cluster;
  }

  get ids(): number[] {
    return this.addresses.map(({ id }) => id);
  }

  machine(id: number): NodeMachine {
    return this.cluster.machine(id - 1);
  }

  /** A node that runs. */
  node(id: number): KvNode {
    return this.machine(id).node as KvNode;
  }

  /** Those that run, by id. */
  get running(): KvNode[] {
    return this.cluster.machines.flatMap(({ node }) => node ?? []);
  }

  /** Also after a crash. `settings` differ from those of the cluster for this boot; another `dataDir` is an empty one. */
  start(id: number, settings: NodeSettings = {}): Promise<KvNode> {
    const machine = this.machine(id);
    machine.settings = { ...this.#settings, ...settings };
    return machine.startNode();
  }

  async startAll(): Promise<void> {
    await Promise.all(this.ids.map((id) => this.start(id)));
  }

  /** `power`: the disk forgets what was not synced, and the machine falls silent. */
  crash(id: number, power = false): void {
    this.machine(id).crash(power);
  }

  /** No other node hears from `id` any more, nor `id` from them. */
  isolate(id: number): void {
    this.cluster.cut(this.cluster.linksOf(id - 1));
  }

  rejoin(id: number): void {
    this.cluster.heal(this.cluster.linksOf(id - 1));
  }

  /** A client on a machine of its own. */
  connect(options: Partial<ClientOptions> = {}): KvClient {
    const host = this.cluster.client(this.#clients++);
    const { clock, random } = this.runtime;
    const runtime = { clock, random: forkRandom(random, host.name) };
    return connect({ nodes: this.addresses, secret: this.secret, ...options, runtime, sockets: socketsOf(host) });
  }

  /** Waits until all nodes of `ids`, by default those that run, follow one of them. */
  async leader(group = "kv", ids = this.running.map(({ id }) => id)): Promise<KvNode> {
    const leaders = (): Set<number | null> => new Set(ids.map((id) => this.node(id).leaderOf(group)));
    await this.until(() => leaders().size === 1 && ids.includes([...leaders()][0] as number));
    return this.node([...leaders()][0] as number);
  }

  async until(condition: () => boolean): Promise<void> {
    while (!condition()) await this.runtime.clock.sleep(LOOK_MS);
  }
}
