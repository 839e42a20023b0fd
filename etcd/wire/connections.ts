// The open connections of the etcd port. They count against the node's connection budget, which chooses the connection
// to close when there are too many.

import { heaviestGroup } from "../../runtime/index.js";
import type { ConnectionBudget } from "../../transport/index.js";
import { EtcdError, Status } from "../errors.js";
import type { Connection } from "./connection.js";
import type { PortContext } from "./exchange.js";

export class Connections {
  readonly #context: PortContext;
  readonly #budget: ConnectionBudget;
  /** The connections by their id, oldest first. */
  readonly #byId = new Map<string, Connection>();

  constructor(context: PortContext, budget: ConnectionBudget) {
    this.#context = context;
    this.#budget = budget;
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

  /** Adds a connection, which has not authenticated yet. */
  add(connection: Connection): void {
    this.#byId.set(connection.id, connection);
    connection.socket.once("close", () => this.#close(connection));
    this.#budget.addUnauthenticated(connection, connection.address);
  }

  /**
   * Counts a connection against `holder` (its user, or else its address), at its first authenticated
   * call. @throws EtcdError if there is no room.
   */
  authenticate(connection: Connection, holder: string): void {
    // The call may have waited for its rights. Nothing would release a connection that has closed meanwhile.
    if (connection.socket.destroyed) return;
    if (!this.#budget.admit(connection, `etcd ${holder}`)) {
      const { refusal } = this.#budget;
      this.#context.logger.warn(
        { reason: refusal, remoteAddress: connection.address },
        "an etcd connection was refused",
      );
      throw new EtcdError(Status.unavailable, `kvraft: ${refusal}`);
    }
    connection.hasAuthenticated = true;
    connection.holder = holder;
  }

  /**
   * Bounds the memory of unread responses that belong to no call, such as refusals. While they exceed the memory limit
   * for calls, it closes the connection that has the most, of the user that has the most.
   */
  limitReplies(): void {
    const bytesOf = ({ replyBytes }: Connection): number => replyBytes;
    let excess = -this.#context.budget.memory.calls.limit;
    for (const connection of this.values()) excess += bytesOf(connection);
    while (excess > 0) {
      const ofUser = heaviestGroup(this.values(), ({ holder }) => holder, bytesOf);
      const [victim] = heaviestGroup(ofUser, (each) => each, bytesOf) as [Connection];
      excess -= bytesOf(victim);
      this.#close(victim);
    }
  }

  #close(connection: Connection): void {
    this.#budget.release(connection);
    if (this.#byId.get(connection.id) === connection) this.#byId.delete(connection.id);
    connection.destroy();
  }
}
