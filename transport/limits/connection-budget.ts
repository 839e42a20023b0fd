// The one limit on the client connections of a node, whichever port they use, and the choice of the connection that
// gives way.
//
// At the limit, a new client replaces the connection that has been idle for longest, among those whose clients
// reconnect on demand. If there is none, max-min fairness applies: it replaces the newest connection of the holder that
// has the most. A holder is the name under which a port counts a connection, usually its user. Operators have a reserve
// on top of the limit. Connections between nodes do not count.

import { getOrMake } from "../../runtime/index.js";

export interface CountedConnection {
  /** Closes the connection, because another one needs its place. */
  evict(): void;
  /**
   * Returns the time at which the connection became idle, so that closing it would lose nothing, or Infinity if it is
   * in use. Only a connection whose client reconnects on demand has this method.
   */
  unusedSinceMs?(): number;
}

export interface ConnectionLimits {
  /** Maximum client connections. */
  readonly clients: number;
  /** What sets that number, for messages. For example, "maxConnections". */
  readonly setBy: string;
  /** The room on top of it for operators. */
  readonly reserve: number;
  /** The room on top of it, on each port, for connections that have not authenticated yet. */
  readonly handshakes: number;
}

/**
 * Connections by holder: the user, or the host of a caller without one. Those of one holder are in the order of their
 * arrival.
 */
class Holdings {
  readonly #byHolder = new Map<string, Set<CountedConnection>>();
  readonly #holders = new Map<CountedConnection, string>();

  get size(): number {
    return this.#holders.size;
  }

  countOf(holder: string): number {
    return this.#byHolder.get(holder)?.size ?? 0;
  }

  /** Returns the connections of the holder that has the most. */
  largest(): ReadonlySet<CountedConnection> {
    let largest = new Set<CountedConnection>();
    for (const held of this.#byHolder.values()) if (held.size > largest.size) largest = held;
    return largest;
  }

  add(connection: CountedConnection, holder: string): void {
    this.#holders.set(connection, holder);
    getOrMake(this.#byHolder, holder, () => new Set()).add(connection);
  }

  delete(connection: CountedConnection): void {
    const holder = this.#holders.get(connection);
    if (holder === undefined) return;
    this.#holders.delete(connection);
    this.#byHolder.get(holder)?.delete(connection);
    if (this.countOf(holder) === 0) this.#byHolder.delete(holder);
  }
}

export class ConnectionBudget {
  readonly limits: ConnectionLimits;
  readonly #clients = new Holdings();
  /** The clients that reconnect on demand. */
  readonly #replaceable = new Set<CountedConnection>();
  readonly #unauthenticated = new Holdings();
  readonly #inReserve = new Set<CountedConnection>();

  constructor(limits: ConnectionLimits) {
    this.limits = limits;
  }

  /** The number of connections that count against the limit. */
  get used(): number {
    return this.#clients.size;
  }

  /** Whether the clients and the unauthenticated connections together are below the limit on clients. */
  get hasFreeRoom(): boolean {
    return this.used + this.#unauthenticated.size < this.limits.clients;
  }

  /** The message for a client that finds no room. */
  get refusal(): string {
    const { clients, setBy } = this.limits;
    return `this node has too many connections: ${setBy} allows ${clients} for clients; raise that limit, or try another node`;
  }

  /**
   * Counts a connection until `release`, and evicts another one if necessary. Returns false if there is no room. The
   * reserve is only for connections that `addUnauthenticated` has not counted.
   */
  admit(connection: CountedConnection, holder: string, mayUseReserve = false): boolean {
    if (this.used >= this.limits.clients) {
      if (mayUseReserve && this.#inReserve.size < this.limits.reserve) {
        this.#inReserve.add(connection);
        return true;
      }

      const victim = this.#longestUnused() ?? this.#fairVictimFor(holder);
      if (victim === undefined) return false;
      this.#evict(victim);
    }

    this.#unauthenticated.delete(connection);
    this.#clients.add(connection, holder);
    if (connection.unusedSinceMs !== undefined) this.#replaceable.add(connection);
    this.#limitUnauthenticated();
    return true;
  }

  /**
   * Counts a connection that has not shown its user yet, and may never do so. It may use the room that no client
   * needs. Beyond that, the oldest such connection of the host that has the most is evicted.
   */
  addUnauthenticated(connection: CountedConnection, host: string): void {
    this.#unauthenticated.add(connection, host);
    this.#limitUnauthenticated();
  }

  release(connection: CountedConnection): void {
    this.#clients.delete(connection);
    this.#replaceable.delete(connection);
    this.#unauthenticated.delete(connection);
    this.#inReserve.delete(connection);
  }

  #limitUnauthenticated(): void {
    if (this.used + this.#unauthenticated.size <= this.limits.clients + this.limits.handshakes) return;
    const [oldest] = this.#unauthenticated.largest();
    if (oldest !== undefined) this.#evict(oldest);
  }

  #longestUnused(): CountedConnection | undefined {
    let found: CountedConnection | undefined;
    let earliestMs = Infinity;
    for (const connection of this.#replaceable) {
      const sinceMs = connection.unusedSinceMs?.() ?? Infinity;
      if (sinceMs >= earliestMs) continue;
      found = connection;
      earliestMs = sinceMs;
    }
    return found;
  }

  /**
   * Returns the newest connection of the holder that has the most, if that holder has at least two more than `holder`.
   * With a lead of only one, the two holders would merely swap places.
   */
  #fairVictimFor(holder: string): CountedConnection | undefined {
    const largest = this.#clients.largest();
    return largest.size > this.#clients.countOf(holder) + 1 ? [...largest].at(-1) : undefined;
  }

  #evict(connection: CountedConnection): void {
    this.release(connection);
    connection.evict();
  }
}
