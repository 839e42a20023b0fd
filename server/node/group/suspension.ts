import type { ReplicatedLog } from "../../../consensus/index.js";
import { makeService, type Caller, type Service } from "../../../labrpc/internal.js";
import { Internal, KvraftError } from "../../../runtime/index.js";
import { Status, type Reply } from "../../../service/internal.js";

/**
 * Takes a replica out of its group for a while, as when its files have been deleted or moved under the running node. It
 * keeps its state, but does not lead, vote, store or serve.
 */
export class Suspension {
  /** Why the replica is suspended, or null if it is not. */
  cause: Error | null = null;
  readonly #logOf: () => ReplicatedLog;
  readonly #whyNotBegun: () => string | undefined;

  /** `whyNotBegun` returns what the cluster waits for before it can begin, if anything. Clients are told that too. */
  constructor(logOf: () => ReplicatedLog, whyNotBegun: () => string | undefined) {
    this.#logOf = logOf;
    this.#whyNotBegun = whyNotBegun;
  }

  set(cause: Error | null): void {
    this.cause = cause;
    this.#logOf()[Internal.suspend]?.(cause !== null);
  }

  /** Wraps the engine's service. The other replicas take a refusal for a lost message. */
  forEngine(service: Service): Service {
    const reason = (): string | undefined => this.cause?.message;
    return refusing(service, reason, (why) => {
      throw new KvraftError("NOT_ADMITTED", why);
    });
  }

  /** Wraps the clients' service. They try the other nodes, and name the cause if they time out. */
  forClients(service: Service): Service {
    const reason = (): string | undefined => this.cause?.message ?? this.#whyNotBegun();
    return refusing(service, reason, (why): Reply => [Status.notLeader, this.#logOf().id, null, why]);
  }
}

/** Returns a service that calls `refuse` instead of its handlers while there is a `reason`. */
function refusing(service: Service, reason: () => string | undefined, refuse: (why: string) => unknown): Service {
  const handlers = Array.from(service.handlers, ([method, handler]) => [
    method,
    (args: unknown, caller?: Caller) => {
      const why = reason();
      return why === undefined ? handler(args, caller) : refuse(why);
    },
  ]);
  return makeService(service.name, Object.fromEntries(handlers));
}
