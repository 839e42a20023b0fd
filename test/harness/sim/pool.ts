import {
  restore,
  type KvClient,
  type NodeAddress,
  type RestoreOptions,
  type RestoreReport,
} from "../../../server/index.js";
import { SimDisk } from "../../../sim/index.js";
import type { NodeCluster } from "../../../tools/sweep/nodes/index.js";
import { collect, copyToMachines, restoreRuntime } from "./restores.js";

const bothWays = (one: number, other: number): [number, number][] => [
  [one - 1, other - 1],
  [other - 1, one - 1],
];

/** Uses the machines of a `NodeCluster` for any number of clusters. A node has the id of its machine. */
export class Pool {
  readonly net: NodeCluster;

  constructor(net: NodeCluster) {
    this.net = net;
  }

  nodes(...ids: number[]): NodeAddress[] {
    return ids.map((id) => this.net.addressOf(id));
  }

  at(id: number): string {
    const { host, port } = this.net.addressOf(id);
    return `${host}:${port}`;
  }

  sleep(ms: number): Promise<void> {
    return this.net.runtime.clock.sleep(ms);
  }

  /** Begins a cluster on these machines, and resolves to its identity. */
  async found(...ids: number[]): Promise<string> {
    await Promise.all(ids.map((id) => this.net.start(id, { nodes: this.nodes(...ids) })));
    await this.net.leader("kv", ids);
    return this.named(...ids);
  }

  /** Restarts the only node of a cluster with the settings that let it add node `next`. */
  async prepareGrowth(id: number, next: number, settings = {}): Promise<void> {
    this.net.crash(id);
    await this.net.start(id, { join: true, nodes: this.nodes(id, next), ...settings });
    await this.net.leader("kv", [id]);
  }

  /** Waits until these nodes have an identity, and resolves to that of the first. */
  async named(...ids: number[]): Promise<string> {
    await this.net.until(() => ids.every((id) => this.identityOf(id) !== null));
    return this.identityOf(ids[0]!)!;
  }

  identityOf(id: number): string | null {
    return this.net.node(id).status().clusterIdentity ?? null;
  }

  /** Starts an empty node that waits to be added to the cluster of node `seed`. */
  async join(id: number, seed: number): Promise<void> {
    await this.net.start(id, { join: true, nodes: this.nodes(id, seed) });
  }

  /**
   * Stops these nodes, and moves the data of each to the machine of the next. Returns their new addresses, and starts
   * none.
   */
  async rotate(...ids: number[]): Promise<{ machine: number; node: NodeAddress }[]> {
    for (const id of ids) this.net.crash(id);
    const moves = ids.map((id, i) => {
      const machine = ids[(i + 1) % ids.length]!;
      return { machine, node: { ...this.net.addressOf(machine), id } };
    });
    for (const { machine, node } of moves) {
      const disk = this.net.machine(node.id).disk.mount();
      await copyToMachines(this.net, disk, [{ id: machine, directory: `/data/node-${node.id}` }]);
    }
    return moves;
  }

  /** Returns a client that knows these addresses, and no ids. */
  connect(...ids: number[]): KvClient {
    return this.net.connect({ nodes: ids.map((id) => this.at(id)) });
  }

  cut(one: number, other: number): void {
    this.net.cluster.cut(bothWays(one, other));
  }

  heal(one: number, other: number): void {
    this.net.cluster.heal(bothWays(one, other));
  }

  throttle(from: number, to: number, bytesPerMs: number): void {
    this.net.cluster.link(from - 1, to - 1).mostBytesPerMs = bytesPerMs;
  }

  backup(id: number): Promise<Uint8Array[]> {
    return this.backupOf([this.at(id)]);
  }

  async backupOf(nodes: string[]): Promise<Uint8Array[]> {
    const client = this.net.connect({ nodes });
    return collect(client.backup()).finally(() => client.close());
  }

  /** Restores a backup as the one node `node`, which runs on `machine`. */
  async restoreAs(backup: readonly Uint8Array[], node: NodeAddress, machine: number): Promise<void> {
    const runtime = restoreRuntime(this.net.runtime);
    const disk = new SimDisk(runtime).mount();
    const settings = { dataDir: "/restored", nodes: [node] };
    const report = await restore(backup, { ...settings, runtime, disk });
    await copyToMachines(
      this.net,
      disk,
      report.nodes.map(({ directory }) => ({ id: machine, directory })),
    );
    await this.net.start(machine, { ...settings, myid: node.id });
  }

  /**
   * Restores a backup to these machines, which must be off, and starts them with the `nodes` that `nodesOf` returns.
   */
  async restore(
    backup: readonly Uint8Array[],
    ids: number[],
    options: Partial<RestoreOptions> = {},
    nodesOf = (_id: number): NodeAddress[] => this.nodes(...ids),
  ): Promise<RestoreReport> {
    const runtime = restoreRuntime(this.net.runtime);
    const disk = new SimDisk(runtime).mount();
    const { dataDir = "/restored", engine } = options;
    const report = await restore(backup, { dataDir, nodes: this.nodes(...ids), runtime, disk, ...options });
    await copyToMachines(this.net, disk, report.nodes);
    await Promise.all(ids.map((id) => this.net.start(id, { dataDir, nodes: nodesOf(id), ...(engine && { engine }) })));
    return report;
  }
}
