import { closeWithin, getOrMake, InvalidArgumentError, type Runtime } from "../runtime/index.js";
import type { ClientEnd } from "../labrpc/index.js";
import { makeClerk, type Clerk } from "../kvraft/index.js";
import { ClosedError, type ClientOptions, type Waiting } from "../service/index.js";
import { GROUP_SERVICE, type Group } from "./group.js";
import { GroupClient } from "./group-client.js";
import { unlessHopeless, untilClosed } from "./local-end.js";
import type { Peers } from "./peers.js";

export interface OwnClientsOptions {
  readonly peers: Peers;
  readonly runtime: Runtime;
  readonly maxBytes: number;
  readonly onWaiting: (group: string, waiting: Waiting) => void;
}

/** The clients that a node has for its own process, one for each group. They ask this node first, then the others. */
export class OwnClients {
  readonly #options: OwnClientsOptions;
  readonly #clerks = new Map<string, Clerk>();
  readonly #groupClients = new Map<string, GroupClient<unknown, unknown, unknown>>();
  #isClosing = false;
  /** Closed when the clients have had their time to end. */
  readonly #owner = { name: "the node", isClosed: false };

  constructor(options: OwnClientsOptions) {
    this.#options = options;
  }

  clerkOf(group: Group): Clerk {
    return getOrMake(this.#clerks, group.name, () => {
      if (group.kv === null) {
        throw new InvalidArgumentError(`group "${group.name}" is no key/value group; use rsm("${group.name}")`);
      }
      return makeClerk(this.#ends(group), this.#common(group));
    });
  }

  clientOf(group: Group): GroupClient<unknown, unknown, unknown> {
    return getOrMake(this.#groupClients, group.name, () => {
      if (group.own === null) {
        throw new InvalidArgumentError(`group "${group.name}" is a key/value group; use clerkOf("${group.name}")`);
      }
      const gate = {
        minRules: (command: unknown) => group.stateMachine?.minRules?.(command),
        localRules: () => group.service.versions.rules,
      };
      const own = { name: GROUP_SERVICE, servers: this.#ends(group), gate };
      return new GroupClient(group, { ...this.#common(group), ...own });
    });
  }

  /** Calls that have no answer after `timeoutMs` fail (STOPPED). A session that was not ended makes room for others in time. */
  async close(timeoutMs: number): Promise<void> {
    this.#isClosing = true;
    const clients = [...this.#clerks.values(), ...this.#groupClients.values()];
    await Promise.all(clients.map((client) => closeWithin(client, timeoutMs)));
    this.#owner.isClosed = true;
  }

  /** They may send what the clients of other processes may. */
  #common({ name }: Group): Pick<ClientOptions, "runtime" | "maxBytes" | "onWaiting"> {
    const { runtime, maxBytes, onWaiting } = this.#options;
    return { runtime, maxBytes, onWaiting: (waiting) => onWaiting(name, waiting) };
  }

  #ends(group: Group): ClientEnd[] {
    if (this.#isClosing) throw new ClosedError();
    const { peers } = this.#options;
    const others = Array.from(peers.endsOf(group.name).values(), (end) => unlessHopeless(end, () => peers.refusal()));
    return [group.localEnd, ...others].map((end) => untilClosed(end, this.#owner));
  }
}
