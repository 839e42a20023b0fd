// The clients that `KvClient.rsm` returns. Each is a plain `Client` of one group with a custom state machine, and calls
// it through the router of its `KvClient`. So it has the same members, credentials and connections as the Clerk.

import { KV_SERVICE } from "../../kvraft/internal.js";
import { RemoteError, type ClientEnd } from "../../labrpc/internal.js";
import { checkOptions, getOrMake, InvalidArgumentError, type Runtime } from "../../runtime/index.js";
import { Client, ClosedError, type ChangingServers, type ClientOptions, type Waiting } from "../../service/internal.js";
import { checkGroupName, nameCheck } from "../config/settings.js";
import { GROUP_SERVICE } from "../protocol/group-routes.js";

type RsmClient = Client<unknown, unknown, unknown>;
/**
 * An object whose `minRules` tells which version of the state machine a command needs, usually the state machine
 * itself. A client with a gate fails a command that the cluster is too old for, without sending it.
 */
type Gate = ClientOptions["gate"];

export interface RsmClientsOptions {
  readonly runtime: Runtime;
  /** The timeout of a call that has none of its own, or Infinity. */
  readonly timeoutMs: number;
  readonly onWaiting: (waiting: Waiting) => void;
  /** Returns a group's endpoints, as a list that follows the members until `signal` aborts. */
  readonly serversOf: (group: string, signal: AbortSignal) => ChangingServers;
}

/** Owns a remote client's clients of custom state machines, and keeps nothing of one that has closed. */
export class RsmClients {
  readonly #options: RsmClientsOptions;
  /** The newest client of each group and gate. */
  readonly #newest = new Map<string, Map<Gate, RsmClient>>();
  /** All clients that have not finished closing, including those that a newer one has replaced. */
  readonly #open = new Set<RsmClient>();
  #isClosing = false;

  constructor(options: RsmClientsOptions) {
    this.#options = options;
  }

  /**
   * Returns the client for this group and gate, and creates it if there is none that accepts calls.
   * @throws InvalidArgumentError; ClosedError after `close()`.
   */
  get(group: string, options: Pick<ClientOptions, "gate">): RsmClient {
    // The name must be well-formed and not reserved. The empty list means that there are no other names to clash with.
    checkGroupName(nameCheck(group, "group"), "group", []);
    const isBareGate = "minRules" in Object(options);
    if (isBareGate) {
      throw new InvalidArgumentError("the gate is an option; write rsm(group, { gate })", "gate");
    }
    checkOptions("rsm", options, ["gate"]);
    const { gate } = options;
    if (gate !== undefined && (typeof gate !== "object" || gate === null)) {
      throw new InvalidArgumentError(
        "gate must be an instance of the state machine, or an object with its minRules",
        "gate",
      );
    }
    if (this.#isClosing) throw new ClosedError();

    const existing = this.#newest.get(group)?.get(gate);
    return existing === undefined || existing.pending.isClosing ? this.#create(group, gate) : existing;
  }

  /** Handles a cluster that was restored from a backup, and therefore has none of the clients' sessions. */
  onRestored(): void {
    for (const client of this.#open) client.pool.retireSessions();
  }

  /** Closes all clients, and waits at most one second for their pending calls. */
  async close(): Promise<void> {
    this.#isClosing = true;
    await Promise.all(Array.from(this.#open, (client) => client[Symbol.asyncDispose]()));
  }

  #create(group: string, gate: Gate): RsmClient {
    const { runtime, timeoutMs, onWaiting, serversOf } = this.#options;
    const stopFollowing = new AbortController();
    const options = {
      name: GROUP_SERVICE,
      servers: withRemedies(serversOf(group, stopFollowing.signal), group),
      runtime,
      gate,
      onWaiting,
      onClosed: () => {
        stopFollowing.abort();
        this.#forget(client, group, gate);
      },
    };
    const client: RsmClient = new Client(options, { defaultTimeoutMs: timeoutMs });

    this.#open.add(client);
    getOrMake(this.#newest, group, () => new Map()).set(gate, client);
    return client;
  }

  #forget(client: RsmClient, group: string, gate: Gate): void {
    this.#open.delete(client);
    const byGate = this.#newest.get(group);
    if (byGate?.get(gate) !== client) return;

    byGate.delete(gate);
    if (byGate.size === 0) this.#newest.delete(group);
  }
}

/** Returns the same endpoints, whose errors say what to set if a node does not serve `group` to clients. */
function withRemedies(servers: ChangingServers, group: string): ChangingServers {
  const rethrow = (error: unknown): never => {
    throw isUnknownService(error) ? withRemedy(error, group) : error;
  };
  const ends = servers.map((end): ClientEnd => ({
    ...end,
    call: <R>(...request: Parameters<ClientEnd["call"]>) => end.call<R>(...request).catch(rethrow),
  }));
  const onChange: ChangingServers["onChange"] = (listener) =>
    servers.onChange((changed) => listener(withRemedies(changed, group)));
  return Object.assign(ends, { ids: servers.ids, onChange });
}

function isUnknownService(error: unknown): error is RemoteError {
  return error instanceof RemoteError && error.code === "UNKNOWN_SERVICE";
}

/** The client adds the remedy, so that it works with nodes of every release. Only their text tells the causes apart. */
function withRemedy(error: RemoteError, group: string): RemoteError {
  const setting = `groupSettings.${group}.isOpen`;
  // A node that has the group, but keeps it closed to clients, names the setting itself.
  if (error.message.includes(setting)) return error;

  const message = error.message.includes(`known services: "${KV_SERVICE}"`)
    ? `group "${group}" is a key/value group; use the clerk of connect(nodes, { group: "${group}" })`
    : `${error.message}; to call a state machine of that name, set stateMachines.${group} and ${setting} on all nodes`;
  return new RemoteError("UNKNOWN_SERVICE", message, { cause: error });
}
