// The open connections of the port, and which of them gives way at a limit.

import { heaviestGroup, itemToPreempt } from "../../runtime/index.js";
import type { Connection } from "./connection.js";
import type { Host } from "./exchange.js";
import { CONNECTION_BYTES } from "./limits.js";

/**
 * A new connection has not shown its user yet. This fraction of `maxConnections` is kept for such connections on top of the limit,
 * so that a user can log in while another has all the connections.
 */
const NEWCOMER_FRACTION = 1 / 16;

export class Connections {
  readonly #host: Host;
  /** The connections by their id, oldest first. */
  readonly #byId = new Map<string, Connection>();

  constructor(host: Host) {
    this.#host = host;
  }

  get size(): number {
    return this.#byId.size;
  }

  get(id: string): Connection | undefined {
    return this.#byId.get(id);
  }

  values(): Iterable<Connection> {
    return this.#byId.values();
  }

  /** Adds a connection, and closes another one if there are too many. Returns false if there is no room. */
  add(connection: Connection): boolean {
    const { budget, limits } = this.#host;
    const max = Math.floor(limits.maxConnections * (1 + NEWCOMER_FRACTION));
    if (this.size >= max) {
      const strangers = [...this.values()].filter(({ hasAuthenticated }) => !hasAuthenticated);
      this.#close(heaviestGroup(strangers, ({ holder }) => holder)[0] ?? idlestOf(this.values()));
    }
    if (this.size >= max) return false;
    this.#byId.set(connection.id, connection);
    connection.socket.once("close", () => {
      this.#close(connection);
      budget.memory.change(-CONNECTION_BYTES);
    });
    budget.memory.change(CONNECTION_BYTES);
    return true;
  }

  /**
   * Counts a connection as that of a user, at its first authenticated call. At the limit it replaces the one that has been idle for
   * longest, or else one of a user that has more. Returns false if there is neither.
   */
  authenticate(connection: Connection, holder: string): boolean {
    const { maxConnections } = this.#host.limits;
    const known = this.size > maxConnections ? [...this.values()].filter((each) => each.hasAuthenticated) : [];
    if (known.length >= maxConnections) {
      const victim = idlestOf(known) ?? itemToPreempt(known, (each) => each.holder, holder);
      if (victim === undefined) return false;
      this.#close(victim);
    }
    connection.hasAuthenticated = true;
    connection.holder = holder;
    return true;
  }

  /** Closes connections whose unread refusals together take more of the heap than all calls may. */
  limitReplies(): void {
    const bytesOf = ({ replyBytes }: Connection): number => replyBytes;
    let excess = -this.#host.budget.memory.calls.limit;
    for (const connection of this.values()) excess += bytesOf(connection);
    while (excess > 0) {
      const ofUser = heaviestGroup(this.values(), ({ holder }) => holder, bytesOf);
      const [victim] = heaviestGroup(ofUser, (each) => each, bytesOf) as [Connection];
      excess -= bytesOf(victim);
      this.#close(victim);
    }
  }

  #close(connection: Connection | undefined): void {
    if (connection === undefined) return;
    if (this.#byId.get(connection.id) === connection) this.#byId.delete(connection.id);
    connection.destroy();
  }
}

/** Returns the connection without calls that has been idle for longest. */
function idlestOf(connections: Iterable<Connection>): Connection | undefined {
  let idlest: Connection | undefined;
  for (const connection of connections) {
    if (connection.calls.size === 0 && connection.idleSinceMs < (idlest?.idleSinceMs ?? Infinity)) idlest = connection;
  }
  return idlest;
}
