import { withDeadline, type Clock } from "../runtime/index.js";
import type { ClientEnd } from "../labrpc/index.js";
import type { ResolvedNode } from "./config.js";
import { groupEnd } from "./group-routes.js";
import { NODE_SERVICE, type AdminReply } from "./admin.js";
import type { Sample } from "./load.js";
import { refusalOf } from "./local-end.js";
import { NODE_GROUP, type NodeAddress } from "./settings.js";
import type { PeerStatus } from "./status.js";
import { connectTo, type ConnectOptions, type RefusedError, type TcpEnd } from "../transport/index.js";

/** How long another node may take to answer a simple question. */
const ASK_MS = 1000;

/** What carries entries and snapshots. Heartbeats and votes, which carry none, must not wait behind it. */
const isBulk = (method: string): boolean => /\.(AppendEntries|InstallSnapshot|Accept|Learn)$/.test(method);

interface Peer extends NodeAddress {
  readonly end: TcpEnd;
}

/** The connections of a node to all the others. */
export class Peers {
  readonly #peers: readonly Peer[];
  readonly #clock: Clock;

  /** Connects at once, and again whenever a connection is lost. */
  constructor(
    config: ResolvedNode,
    world: Pick<ConnectOptions, "runtime" | "sockets" | "logger" | "limits" | "memory">,
  ) {
    const { nodes, myid, clusterId, engine, secret, tls } = config;
    this.#clock = world.runtime.clock;
    const others = nodes.filter(({ id }) => id !== myid);
    this.#peers = others.map((node) => {
      const { host, port, id } = node;
      const as = { nodeId: String(myid) };
      const to = { host, port, as, expectNodeId: String(id) };
      const end = connectTo({ ...to, ...world, clusterId, engine, secret, tls, isBulk });
      return { ...node, end };
    });
  }

  get ids(): number[] {
    return this.#peers.map(({ id }) => id);
  }

  /** To a group of each of the others, by id. */
  endsOf(group: string): ReadonlyMap<number, ClientEnd> {
    return new Map(this.#peers.map(({ id, end }) => [id, groupEnd(end, group)]));
  }

  /**
   * Calls a service of another node. Null where it did not answer within a second; also where it does not know the method
   * or refuses, for all that is done here can be tried again.
   */
  ask<R>(id: number, method: string, args: unknown): Promise<R | null> {
    const { end } = this.#peers.find((peer) => peer.id === id) as Peer;
    const reply = groupEnd(end, NODE_GROUP).call<R>(method, args);
    return withDeadline(this.#clock, method, { timeoutMs: ASK_MS }, reply).catch(() => null);
  }

  /** Why this node can talk to nobody: see `refusalOf`. */
  refusal(): RefusedError | null {
    return refusalOf(this.#peers.map(({ end }) => end));
  }

  /** What each of the others says of itself, or why it says nothing. */
  statuses(): Promise<Sample[]> {
    return Promise.all(
      this.#peers.map(async ({ id, host, port, end }): Promise<Sample> => {
        const reply = await this.ask<AdminReply>(id, `${NODE_SERVICE}.Status`, []);
        const address = addressText({ host, port });
        if (reply?.ok) return { id, address, status: reply.status, error: null };
        return { id, address, status: null, error: end.about().trouble ?? "it does not answer" };
      }),
    );
  }

  isConnected(id: number): boolean {
    return this.#peers.some((peer) => peer.id === id && peer.end.state().status === "ready");
  }

  /** How long a message takes to a majority, this node included, and back. */
  roundTripMs(): number {
    const times = this.#peers.map(({ end }) => end.state().roundTripMs).sort((a, b) => a - b);
    return times[Math.ceil(times.length / 2) - 1] ?? 0;
  }

  status(): PeerStatus[] {
    return this.#peers.map(({ id, host, port, end }) => {
      const { status, error, inFlight, queuedBytes } = end.state();
      const address = addressText({ host, port });
      return { id, address, connection: status, error: error?.message ?? null, inFlight, queuedBytes };
    });
  }

  async close(): Promise<void> {
    await Promise.all(this.#peers.map(({ end }) => end.close()));
  }
}

export function addressText({ host, port }: { host: string; port: number }): string {
  return host.includes(":") ? `[${host}]:${port}` : `${host}:${port}`;
}
