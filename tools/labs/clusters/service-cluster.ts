// The base of the lab tester's replicated clusters. It starts, crashes and partitions servers on a simulated network.

import { Network, Server, type ClientEnd, type Service } from "../../../labrpc/internal.js";
import { Persister } from "../../../storage/contract.js";
import type { Runtime } from "../../../runtime/index.js";
import type { Raft } from "../contract.js";

/** What runs on one server of a ServiceCluster. */
export interface Node {
  readonly raft: Raft;
  /** The node's other RPC handlers, such as those of a key/value server. They are registered beside Raft's. */
  readonly service?: Service;
  kill(): void;
}

export interface NodeContext {
  readonly servers: readonly ClientEnd[];
  readonly me: number;
  readonly persister: Persister;
}

/**
 * Servers of any kind on the labs' network: they can be cut off, shut down, and started again with what they have
 * stored.
 */
export class ServiceCluster<N extends Node> {
  readonly network: Network;
  readonly runtime: Runtime;
  readonly size: number;
  readonly persisters: Persister[];
  readonly nodes: (N | undefined)[];
  readonly #startNode: (context: NodeContext) => N;
  /** The names of the RPC endpoints of each running server, by peer. */
  readonly #ends: (string[] | undefined)[];
  readonly #clientEnds: string[] = [];
  #clients = 0;
  /**
   * Each server's side of the partition. Servers on the same side reach each other. A negative side has only one
   * server.
   */
  readonly #side: number[];
  /** A counter that makes the names of endpoints unique. */
  #names = 0;

  constructor(runtime: Runtime, size: number, startNode: (context: NodeContext) => N) {
    this.runtime = runtime;
    this.size = size;
    this.network = new Network(runtime);
    this.#startNode = startNode;
    this.persisters = Array.from({ length: size }, () => new Persister());
    this.nodes = this.all.map(() => undefined);
    this.#ends = this.all.map(() => undefined);
    this.#side = this.all.map(() => 0);
    this.startAll();
  }

  /** The numbers of the servers. */
  get all(): number[] {
    return Array.from({ length: this.size }, (_, i) => i);
  }

  /** Starts server i with new endpoints, so that its instance from before a crash can neither send nor reply. */
  start(i: number): N {
    const names = this.all.map((to) => `${i}>${to}#${this.#names++}`);
    const servers = names.map((name, to) => this.network.makeEnd(name, `server-${to}`));
    this.#ends[i] = names;
    this.persisters[i] = this.persisters[i]!.copy();
    const node = this.#startNode({ servers, me: i, persister: this.persisters[i] });
    const server = new Server();
    server.addService(node.raft.service);
    if (node.service) server.addService(node.service);
    this.nodes[i] = node;
    this.network.addServer(`server-${i}`, server);
    this.#update();
    return node;
  }

  /**
   * Crashes server i in the course's order: disconnect it, copy its storage, kill it. So the server cannot acknowledge
   * a write that the copy lacks.
   */
  shutdown(i: number): void {
    for (const name of this.#ends[i] ?? []) this.network.enable(name, false);
    this.network.deleteServer(`server-${i}`);
    this.persisters[i] = this.persisters[i]!.copy();
    this.nodes[i]?.kill();
    this.nodes[i] = undefined;
    this.#ends[i] = undefined;
  }

  shutdownAll(): void {
    for (const i of this.all) this.shutdown(i);
  }

  startAll(): void {
    for (const i of this.all) this.start(i);
  }

  node(i: number): N {
    const node = this.nodes[i];
    if (node === undefined) throw new Error(`server ${i} is not running`);
    return node;
  }

  /** Servers reach those of their own side only; a server in no list is alone. */
  partition(...sides: (readonly number[])[]): void {
    for (const i of this.all) {
      const side = sides.findIndex((members) => members.includes(i));
      this.#side[i] = side >= 0 ? side : -1 - i;
    }
    this.#update();
  }

  heal(): void {
    this.partition(this.all);
  }

  isolate(i: number): void {
    this.partition(this.all.filter((j) => j !== i));
  }

  /** Cuts server i off from all others, or brings it to those that are connected. */
  connect(i: number, on: boolean): void {
    this.#side[i] = on ? 0 : -1 - i;
    this.#update();
  }

  isConnected(i: number): boolean {
    return this.#side[i] === 0;
  }

  /** Returns the server's side of the partition. Servers on the same side reach each other. */
  side(i: number): number {
    return this.#side[i] as number;
  }

  #update(): void {
    this.#ends.forEach((names, from) =>
      names?.forEach((name, to) => this.network.enable(name, this.#side[from] === this.#side[to])),
    );
  }

  /** The leader of the highest term among `candidates`, once there is one. */
  async leader(candidates: readonly number[] = this.all): Promise<number> {
    for (let waited = 0; waited < 10_000; waited += 20) {
      let best = -1;
      let bestTerm = -1;
      for (const i of candidates) {
        const state = this.nodes[i]?.raft.getState();
        if (state?.isLeader && state.term > bestTerm) {
          best = i;
          bestTerm = state.term;
        }
      }
      if (best >= 0) return best;
      await this.runtime.clock.sleep(20);
    }
    throw new Error("no leader within 10 s");
  }

  /** Creates a client's endpoints, one for each server in `order`; only the servers in `reachable` can be reached. */
  clientEnds(order: readonly number[] = this.all, reachable = order): ClientEnd[] {
    const client = `c${this.#clients++}`;
    return order.map((to) => {
      const name = `${client}>${to}#${this.#names++}`;
      const end = this.network.makeEnd(name, `server-${to}`);
      this.network.enable(name, reachable.includes(to));
      this.#clientEnds.push(name);
      return end;
    });
  }

  /** Clients reach all servers. */
  connectClients(): void {
    for (const name of this.#clientEnds) this.network.enable(name, true);
  }

  /** The most log bytes that a server keeps. */
  logSize(): number {
    return Math.max(...this.persisters.map((persister) => persister.raftStateSize()));
  }
}
