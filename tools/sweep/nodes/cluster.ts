// A test fixture: whole nodes on simulated machines, which a test starts, crashes and partitions by hand.

import { forkRandom, type Runtime } from "../../../runtime/index.js";
import { connect, type ClientOptions, type KvClient, type KvNode, type NodeAddress } from "../../../server/internal.js";
import { Cluster, LinkNetwork, socketsOf, type ClusterOptions } from "../../../sim/internal.js";
import { addressesOf, SECRET } from "./addresses.js";
import { NodeMachine, type NodeFailure, type NodeSettings } from "./machine.js";

/** The polling interval of the methods that wait for a condition. */
const LOOK_MS = 5;

export interface NodeClusterOptions extends Pick<ClusterOptions, "conditions" | "disk" | "processor"> {
  /** The number of nodes, whose ids start at 1. Default: 3. */
  readonly nodes?: number;
  /** The number of further machines, whose ids follow those of the nodes. They stay off until `join`. Default: 0. */
  readonly spares?: number;
  /** The settings that all nodes share. */
  readonly settings?: NodeSettings;
}

/**
 * A cluster of full nodes in virtual time, with every layer between their sockets and their disks: transport,
 * admission, groups, forwarding and disk monitoring. Nodes are identified by id.
 */
export class NodeCluster {
  readonly runtime: Runtime;
  readonly cluster: Cluster<NodeMachine>;
  /** The nodes that begin the cluster. */
  readonly addresses: readonly NodeAddress[];
  /** The errors that stopped groups. */
  readonly failures: NodeFailure[] = [];
  readonly secret = SECRET;
  readonly #machineAddresses: readonly NodeAddress[];
  readonly #settings: NodeSettings;
  #clients = 0;

  /** Starts no node yet. */
  constructor(runtime: Runtime, options: NodeClusterOptions = {}) {
    const { nodes: count = 3, spares = 0, settings = {}, conditions = {}, disk = {}, processor } = options;
    this.runtime = runtime;
    // A story chooses the settings of each boot, so its single node may grow without a restart.
    this.#settings = { isManaged: true, ...settings };
    const addresses = addressesOf(count + spares, 1);
    this.#machineAddresses = addresses;
    this.addresses = addresses.slice(0, count);
    const network = new LinkNetwork(runtime, { conditions });
    const { addresses: founders, failures } = this;
    const context = { runtime, network, disk, processor, addresses, founders, failures };
    this.cluster = new Cluster(network, count + spares, (server) => new NodeMachine(server, context, this.#settings));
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

  /** Returns the running node with this id. */
  node(id: number): KvNode {
    return this.machine(id).node as KvNode;
  }

  /** The running nodes, in id order. */
  get running(): KvNode[] {
    return this.cluster.machines.flatMap(({ node }) => node ?? []);
  }

  /** Starts or restarts a node. `settings` override the cluster's for this boot; a different `dataDir` starts empty. */
  start(id: number, settings: NodeSettings = {}): Promise<KvNode> {
    const machine = this.machine(id);
    machine.settings = { ...this.#settings, ...settings };
    return machine.startNode();
  }

  /** Returns the address of a machine, spare or not. */
  addressOf(id: number): NodeAddress {
    return this.#machineAddresses[id - 1] as NodeAddress;
  }

  /**
   * Starts or restarts the node of machine `id` with `join`. It asks the nodes `seeds`, by default the founders, and
   * waits to be added. With `myid` in `settings`, the machine takes over another node's id.
   */
  join(id: number, settings: NodeSettings = {}, seeds: readonly number[] = this.ids): Promise<KvNode> {
    const { myid = id } = settings;
    const others = seeds.filter((seed) => seed !== id && seed !== myid).map((seed) => this.addressOf(seed));
    return this.start(id, { join: true, nodes: [{ ...this.addressOf(id), id: myid }, ...others], ...settings });
  }

  async startAll(): Promise<void> {
    await Promise.all(this.ids.map((id) => this.start(id)));
  }

  /** Crashes a node. With `power`, unsynced data is lost and peers get no connection reset. */
  crash(id: number, power = false): void {
    this.machine(id).crash(power);
  }

  /** Cuts both directions between node `id` and all other nodes. */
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
    const secret = this.#settings.allowUnauthenticated ? {} : { secret: this.secret };
    return connect({ nodes: this.addresses, ...secret, ...options, runtime, sockets: socketsOf(host) });
  }

  /** Waits until all nodes of `ids`, by default the running ones, agree on one of them as leader. */
  async leader(group = "kv", ids = this.running.map(({ id }) => id)): Promise<KvNode> {
    const leaders = (): Set<number | null> => new Set(ids.map((id) => this.node(id).leaderOf(group)));
    await this.until(() => leaders().size === 1 && ids.includes([...leaders()][0] as number));
    return this.node([...leaders()][0] as number);
  }

  async until(condition: () => boolean): Promise<void> {
    while (!condition()) await this.runtime.clock.sleep(LOOK_MS);
  }
}
