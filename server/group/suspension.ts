import type { ReplicatedLog } from "../../consensus/index.js";
import { makeService, type Caller, type Service } from "../../labrpc/internal.js";
import { Internal, KvraftError } from "../../runtime/index.js";
import { Status, type Reply } from "../../service/internal.js";

/**
 * Takes a replica out of its group for a while, as when its files have been deleted or moved under the running node. It
 * keeps its state, but does not lead, vote, store or serve.
 */
export class Suspension {
  /** Why the replica is suspended, or null if it is not. */
  cause: Error | null = null;
  readonly #logOf: () => ReplicatedLog;

  constructor(logOf: () => ReplicatedLog) {
    this.#logOf = logOf;
  }

  set(cause: Error | null): void {
    this.cause = cause;
    this.#logOf()[Internal.suspend]?.(cause !== null);
  }

  /** Wraps the engine's service. The other replicas take a refusal for a lost message. */
  forEngine(service: Service): Service {
    return this.#refusing(service, ({ message }) => {
      throw new KvraftError("NOT_ADMITTED", message);
    });
  }

  /** Wraps the clients' service. They try the other nodes, and name the cause if they time out. */
  forClients(service: Service): Service {
    return this.#refusing(service, ({ message }): Reply => [Status.notLeader, this.#logOf().id, null, message]);
  }

  #refusing(service: Service, refuse: (cause: Error) => unknown): Service {
    const handlers = Array.from(service.handlers, ([method, handler]) => [
      method,
      (args: unknown, caller?: Caller) => (this.cause === null ? handler(args, caller) : refuse(this.cause)),
    ]);
    return makeService(service.name, Object.fromEntries(handlers));
  }
}
