import { setTimeout as sleep } from "node:timers/promises";

import type { KvNode, NodeOptions } from "../../../server/index.js";
import { MIN_SERVING_VERSION } from "../../../service/internal.js";
import { freePorts, TestNodes } from "./nodes.js";

/** `TestNodes` that serve etcd's API on loopback. A node keeps its etcd port when it restarts. */
export class EtcdNodes {
  readonly nodes: TestNodes;
  /** The etcd ports, in the order of the nodes' ids, which start at 1. */
  readonly ports: readonly number[];

  private constructor(nodes: TestNodes, ports: readonly number[]) {
    this.nodes = nodes;
    this.ports = ports;
  }

  /** Starts none of them yet. */
  static async prepare(count: number, common: Partial<NodeOptions> = {}): Promise<EtcdNodes> {
    return new EtcdNodes(await TestNodes.prepare(count, common), await freePorts(count));
  }

  /** Resolves once every node knows the leader and has reached a cluster version at which it serves. */
  static async start(count: number, common: Partial<NodeOptions> = {}): Promise<EtcdNodes> {
    const cluster = await EtcdNodes.prepare(count, common);
    await Promise.all(cluster.nodes.addresses.map(({ id }) => cluster.start(id)));
    const group = cluster.node(1).status().etcd!.group;
    await cluster.leader(group);
    const isBehind = (node: KvNode): boolean => node.status().groups[group]!.clusterVersion < MIN_SERVING_VERSION;
    while (cluster.nodes.all.some(isBehind)) await sleep(10);
    return cluster;
  }

  start(id: number, options: Partial<NodeOptions> = {}): Promise<KvNode> {
    return this.nodes.start(id, { etcdPort: this.port(id), ...options });
  }

  stop(id: number): Promise<void> {
    return this.nodes.stop(id);
  }

  node(id: number): KvNode {
    return this.nodes.node(id);
  }

  leader(group?: string): Promise<KvNode> {
    return this.nodes.leader(group);
  }

  port(id: number): number {
    return this.ports[id - 1]!;
  }

  /** The advertised URL of a running node. */
  url(id: number): string {
    return this.node(id).status().etcd!.url;
  }

  /**
   * Calls the JSON gateway of a node without TLS, as in `post(1, "kv/put", {...})`. Returns the body, also of an error.
   */
  async post<T = Record<string, unknown>>(id: number, path: string, request: object = {}, token?: string): Promise<T> {
    const headers = { connection: "close", ...(token !== undefined && { authorization: token }) };
    const url = `http://127.0.0.1:${this.port(id)}/v3/${path}`;
    return (await (await fetch(url, { method: "POST", headers, body: JSON.stringify(request) })).json()) as T;
  }
}

/** Encodes a key or value for the JSON gateway. */
export const base64 = (text: string): string => Buffer.from(text).toString("base64");
