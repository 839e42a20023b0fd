import { withDeadline, type Clock } from "../runtime/index.js";
import type { ClientEnd } from "../labrpc/internal.js";
import { randomToken } from "../service/internal.js";
import type { ResolvedNode } from "./config.js";
import { groupEnd } from "./group-routes.js";
import { NODE_SERVICE, type AdminReply } from "./admin.js";
import type { Sample } from "./load.js";
import { refusalOf } from "./local-end.js";
import type { Membership } from "./members.js";
import { NODE_GROUP, type NodeAddress } from "./settings.js";
import type { PeerStatus } from "./status.js";
import {
  connectTo,
  type ConnectOptions,
  type ListenOptions,
  type NodeEnd,
  type RefusedError,
} from "../transport/index.js";

/** The timeout of an admin RPC to a peer. */
const ADMIN_TIMEOUT_MS = 1000;

/** Whether an RPC can carry entries or snapshots. Heartbeats and votes must not queue behind those (head-of-line blocking). */
const isBulk = (method: string): boolean => /\.(AppendEntries|InstallSnapshot|Accept|Learn)$/.test(method);

interface Peer extends NodeAddress {
  readonly end: NodeEnd;
}

/** A node's outbound connections to its peers. */
export class Peers {
  readonly #peers: readonly Peer[];
  readonly #clock: Clock;
  readonly #nodes: readonly NodeAddress[];
  readonly #bootId: string;
  /** The options with which the node's listener forwards the requests of clients to these peers. */
  readonly listenOptions: Pick<ListenOptions, "forwarding">;

  /** Connects at once, and reconnects whenever a connection is lost. */
  constructor(
    config: ResolvedNode,
    options: Pick<ConnectOptions, "runtime" | "sockets" | "logger" | "limits" | "memory">,
  ) {
    const { nodes, myid, clusterId, engine, secret, tls } = config;
    this.#clock = options.runtime.clock;
    this.#nodes = nodes;
    this.#bootId = randomToken(options.runtime);
    const peerOf = (nodeId: string): NodeEnd | undefined => this.#peers.find(({ id }) => String(id) === nodeId)?.end;
    this.listenOptions = { forwarding: { bootId: this.#bootId, peerOf } };
    const others = nodes.filter(({ id }) => id !== myid);
    this.#peers = others.map((node) => {
      const { host, port, id } = node;
      const as = { nodeId: String(myid) };
      const to = { host, port, as, expectNodeId: String(id) };
      const end = connectTo({ ...to, ...options, clusterId, engine, secret, tls, isBulk });
      return { ...node, end };
    });
  }

  get ids(): number[] {
    return this.#peers.map(({ id }) => id);
  }

  /** Returns the current members, this node included. Clients learn them from this function alone. */
  membership(): Membership {
    const bootIdOf = (id: number): string => this.#peers.find((peer) => peer.id === id)?.end.bootId ?? this.#bootId;
    return {
      generation: 0,
      members: this.#nodes.map(({ id, host, port }) => ({ id, host, port, bootId: bootIdOf(id) })),
    };
  }

  /** Returns an RPC endpoint for the group on each peer, by id. */
  endsOf(group: string): ReadonlyMap<number, ClientEnd> {
    return new Map(this.#peers.map(({ id, end }) => [id, groupEnd(end, group)]));
  }

  /**
   * Sends an admin RPC to a peer. Resolves to null if there is no reply within a second, and also if the peer refuses or does not
   * know the method, because every caller can retry.
   */
  call<R>(id: number, method: string, args: unknown): Promise<R | null> {
    const { end } = this.#peers.find((peer) => peer.id === id) as Peer;
    const reply = groupEnd(end, NODE_GROUP).call<R>(method, args);
    return withDeadline(this.#clock, method, { timeoutMs: ADMIN_TIMEOUT_MS }, reply).catch(() => null);
  }

  /** Returns an error if most peers refuse this node; see `refusalOf`. */
  refusal(): RefusedError | null {
    return refusalOf(this.#peers.map(({ end }) => end));
  }

  /** Returns each peer's status, or the reason why it did not reply. */
  statuses(): Promise<Sample[]> {
    return Promise.all(
      this.#peers.map(async ({ id, host, port, end }): Promise<Sample> => {
        const reply = await this.call<AdminReply>(id, `${NODE_SERVICE}.Status`, []);
        const address = addressText({ host, port });
        if (reply?.ok) return { id, address, status: reply.status, error: null };
        return { id, address, status: null, error: end.about().trouble ?? "it does not answer" };
      }),
    );
  }

  isConnected(id: number): boolean {
    return this.#peers.some((peer) => peer.id === id && peer.end.state().status === "ready");
  }

  /** Returns the round-trip time to the nearest majority, which includes this node. */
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
