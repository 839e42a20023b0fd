import { getOrMake, type Clock, type TimerHandle } from "../../../runtime/index.js";
import { ANY_INSTANCE, connectTo, type ConnectOptions, type NodeEnd } from "../../../transport/index.js";
import type { NodeAddress } from "../../config/settings.js";

/** A connection to a node that is not a member closes after one to two times this long without a call. */
const IDLE_MS = 5000;

/** The options with which a handshake names no address, cluster identity or instance. */
const HIDDEN = { advertised: "", clusterIdentity: (): null => null, instanceId: (): string => ANY_INSTANCE };

export interface PeerConnection {
  readonly id: number;
  readonly end: NodeEnd;
  wasUsed: boolean;
  isClosed: boolean;
}

type Options = Omit<ConnectOptions, "host" | "port" | "expectNodeId">;

export const keyOf = ({ id, host, port }: NodeAddress): string => `${id}=${host}:${port}`;

/**
 * A node's outbound connections, by id and address: while a node is replaced, some groups still call its old address.
 * Those to members stay open. Others are opened on demand, and closed when they are idle.
 */
export class PeerConnections {
  readonly #options: Options;
  readonly #clock: Clock;
  readonly #open = new Map<string, PeerConnection>();
  #kept = new Set<string>();
  #timer: TimerHandle | undefined;
  #isClosed = false;

  constructor(options: Options) {
    this.#options = options;
    this.#clock = options.runtime.clock;
  }

  /** Returns the connection to `node`, and opens it if necessary. After `close` it opens none. */
  to(node: NodeAddress): PeerConnection | undefined {
    const key = keyOf(node);
    if (this.#isClosed) return this.#open.get(key);
    const connection = getOrMake(this.#open, key, () => {
      const end = connectTo({ ...this.#options, host: node.host, port: node.port, expectNodeId: String(node.id) });
      return { id: node.id, end, wasUsed: true, isClosed: false };
    });
    connection.wasUsed = true;
    if (!this.#kept.has(key)) this.#closeIdleLater();
    return connection;
  }

  /**
   * Opens a connection whose handshake names no cluster identity, so that a node of another cluster accepts it. The
   * caller must close it.
   */
  anonymous({ id, host, port }: NodeAddress): NodeEnd {
    return connectTo({ ...this.#options, host, port, expectNodeId: String(id), clusterIdentity: () => null });
  }

  /** Like `anonymous`, but it also hides this node's address, and the restore that it began from. */
  probe({ id, host, port }: NodeAddress): NodeEnd {
    return connectTo({ ...this.#options, ...HIDDEN, host, port, expectNodeId: String(id) });
  }

  /** Like `probe`, but it accepts a node with any id, which must run `engine`. */
  probeAddress({ host, port }: NodeAddress, engine: string): NodeEnd {
    return connectTo({ ...this.#options, ...HIDDEN, host, port, engine, expectNodeId: "" });
  }

  /**
   * Redials node `id` without waiting out the backoff. It redials at every address of that id, because this node may
   * reach it through a proxy.
   */
  skipBackoff(id: number): void {
    for (const connection of this.#open.values()) if (connection.id === id) connection.end.skipBackoff();
  }

  /** Connects to these nodes, and keeps only their connections open while idle. */
  keep(nodes: readonly NodeAddress[]): void {
    this.#kept = new Set(nodes.map(keyOf));
    for (const node of nodes) this.to(node);
    this.#closeIdleLater();
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    if (this.#timer !== undefined) this.#clock.clearTimeout(this.#timer);
    await Promise.all(Array.from(this.#open.values(), ({ end }) => end.close()));
  }

  #closeIdleLater(): void {
    if (this.#isClosed || this.#open.size === this.#kept.size) return;
    this.#timer ??= this.#clock.setTimeout(() => {
      this.#timer = undefined;
      for (const [key, connection] of this.#open) {
        if (!connection.wasUsed && !this.#kept.has(key)) {
          connection.isClosed = true;
          this.#open.delete(key);
          void connection.end.close();
        }
        connection.wasUsed = false;
      }
      this.#closeIdleLater();
    }, IDLE_MS);
  }
}
