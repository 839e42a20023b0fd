import type { Random } from "../../../runtime/index.js";
import type { NodeAddress } from "../../../server/index.js";
import { TcpProxy, type Conditions } from "./tcp-proxy.js";

/**
 * A controllable network between node processes, with one TCP proxy for each ordered pair of nodes. Clients bypass it,
 * and connect to the nodes' own addresses.
 */
export class Links {
  readonly nodes: readonly NodeAddress[];
  /** The proxies, keyed by the ids of the connecting and the listening node. */
  readonly #proxies = new Map<string, TcpProxy>();

  private constructor(nodes: readonly NodeAddress[]) {
    this.nodes = nodes;
  }

  /** Starts the proxies for nodes that listen at these addresses. The caller must close the result. */
  static async between(nodes: readonly NodeAddress[], random: Random): Promise<Links> {
    const links = new Links(nodes);
    for (const from of links.nodes) {
      for (const to of links.nodes) {
        if (from !== to) links.#proxies.set(`${from.id}-${to.id}`, await TcpProxy.listen(to.port, random));
      }
    }
    return links;
  }

  async close(): Promise<void> {
    await Promise.all([...this.#proxies.values()].map((proxy) => proxy.close()));
  }

  /**
   * Returns the node list to configure node `id` with, in which the other nodes' addresses are those of its proxies.
   */
  addressesFor(id: number): NodeAddress[] {
    return this.nodes.map((node) => (node.id === id ? node : { ...node, port: this.#proxy(id, node.id).port }));
  }

  /** Changes the conditions for the bytes that `from` sends to `to`, whichever of them opened the connection. */
  change(from: number, to: number, conditions: Partial<Conditions>): void {
    Object.assign(this.#proxy(from, to).forward, conditions);
    Object.assign(this.#proxy(to, from).backward, conditions);
  }

  changeAll(conditions: Partial<Conditions>): void {
    for (const from of this.nodes) {
      for (const to of this.nodes) if (from !== to) this.change(from.id, to.id, conditions);
    }
  }

  /** Blocks all traffic between `id` and the others, without closing any connection. */
  isolate(id: number): void {
    for (const other of this.#others(id)) {
      this.change(id, other, { isBlocked: true });
      this.change(other, id, { isBlocked: true });
    }
  }

  /** Resets all connections between `id` and the others, and refuses new ones. */
  refuse(id: number): void {
    for (const other of this.#others(id)) {
      for (const proxy of [this.#proxy(id, other), this.#proxy(other, id)]) {
        proxy.isRefusing = true;
        proxy.reset();
      }
    }
  }

  resetAll(): void {
    for (const proxy of this.#proxies.values()) proxy.reset();
  }

  heal(): void {
    for (const proxy of this.#proxies.values()) proxy.heal();
  }

  #others(id: number): number[] {
    return this.nodes.map((node) => node.id).filter((other) => other !== id);
  }

  #proxy(from: number, to: number): TcpProxy {
    return this.#proxies.get(`${from}-${to}`) as TcpProxy;
  }
}
