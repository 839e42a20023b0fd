// The clients with which a node calls its own cluster: for the program that embeds it, for etcd's API, and for its own
// writes to the system group. Each client is created at its first use, and closed with the node.

import { KV_SERVICE, makeCore, type Clerk, type ClerkCore } from "../../kvraft/internal.js";
import type { ClientEnd } from "../../labrpc/internal.js";
import { closeWithin, getOrMake, InvalidArgumentError, type Runtime } from "../../runtime/index.js";
import {
  ClosedError,
  type CallRouter,
  type ChangingServers,
  type ClientOptions,
  type Waiting,
} from "../../service/internal.js";
import type { LinkOptions } from "../client/link.js";
import { GroupClient } from "./group/client.js";
import { type Group } from "./group/group.js";
import { withFailFast, untilClosed } from "../client/ends.js";
import type { Peers } from "./peers/peers.js";
import { GROUP_SERVICE } from "../protocol/group-routes.js";
import { StoreRoutes } from "../client/store-routes.js";
import { PooledClient } from "./pooled-client.js";

export interface OwnClientsOptions {
  readonly peers: Peers;
  readonly runtime: Runtime;
  readonly maxBytes: number;
  /** The node's own credentials, for the connections to the other clusters of a sharded store. */
  readonly link: LinkOptions;
  readonly onWaiting: (group: string, waiting: Waiting) => void;
}

/** A node's in-process clients, one per group. They try this node first, then its peers. */
export class OwnClients {
  readonly #options: OwnClientsOptions;
  readonly #clerks = new Map<string, Clerk>();
  readonly #groupClients = new Map<string, GroupClient<unknown, unknown, unknown>>();
  readonly #pooled = new Map<string, PooledClient>();
  readonly #routes = new Map<string, StoreRoutes>();
  #isClosing = false;
  /**
   * All endpoints share this object (see `untilClosed`). Once `isClosed` is set, their RPCs fail with an error that
   * quotes `name`. It is set after pending calls have had time to finish.
   */
  readonly #nodeState = { name: "the node", isClosed: false };

  constructor(options: OwnClientsOptions) {
    this.#options = options;
  }

  clerkOf(group: Group): Clerk {
    return getOrMake(this.#clerks, group.name, () => {
      if (group.kv === null) {
        throw new InvalidArgumentError(`group "${group.name}" is not a key/value group; use rsm("${group.name}")`);
      }

      // The router serves a sharded store. If a shard group is restored from a backup, the clerk must give up its locks
      // and leases there. That happens only later, when `core` exists.
      const onRestored = (wasInGroup: (key: string) => boolean): void => core.onRestored(wasInGroup);
      const makeRouter = (): CallRouter => this.routesOf(group).shardRouter(onRestored);
      const clerkOptions = { name: KV_SERVICE, servers: this.#serversUnlessClosing(group), makeRouter };
      const core: ClerkCore = makeCore({ ...this.#commonOptions(group), ...clerkOptions });
      return core.clerk;
    });
  }

  /** Returns the routes to the sharded store whose map a group holds. */
  routesOf(group: Group): StoreRoutes {
    if (this.#nodeState.isClosed) throw new ClosedError();
    return getOrMake(this.#routes, group.name, () => {
      const { maxBytes, onWaiting } = this.#commonOptions(group);
      // These servers stay available while the node is closing, because a pending call may still need the map.
      const servers = (): ChangingServers => this.#servers(group);
      return new StoreRoutes({ link: this.#options.link, servers, maxBytes: maxBytes as number, onWaiting });
    });
  }

  /** Returns the client of a key/value group that the independent callers of etcd's API share. */
  pooledOf(group: Group): PooledClient {
    return getOrMake(
      this.#pooled,
      group.name,
      () => new PooledClient(this.#serversUnlessClosing(group), this.#commonOptions(group)),
    );
  }

  /** Returns the client of a group with a custom state machine. */
  clientOf(group: Group): GroupClient<unknown, unknown, unknown> {
    return getOrMake(this.#groupClients, group.name, () => {
      const hasCustomMachine = group.own !== null;
      if (!hasCustomMachine) {
        throw new InvalidArgumentError(`group "${group.name}" is a key/value group; use clerkOf("${group.name}")`);
      }

      const versionGate = { minRules: (command: unknown) => group.stateMachine?.minRules?.(command) };
      const clientOptions = { name: GROUP_SERVICE, servers: this.#serversUnlessClosing(group), gate: versionGate };
      return new GroupClient(group, { ...this.#commonOptions(group), ...clientOptions });
    });
  }

  /**
   * Closes all clients. Calls still pending after `timeoutMs` fail with STOPPED. A session left open is evicted
   * eventually.
   */
  async close(timeoutMs: number): Promise<void> {
    this.#isClosing = true;
    const clients = [...this.#clerks.values(), ...this.#groupClients.values(), ...this.#pooled.values()];
    await Promise.all(clients.map((client) => closeWithin(client, timeoutMs)));
    this.#nodeState.isClosed = true;
    await Promise.all(Array.from(this.#routes.values(), (routes) => routes.close()));
  }

  /** Returns the options that all these clients share. They have the same request size limit as remote clients. */
  #commonOptions({ name }: Group): Pick<ClientOptions, "runtime" | "maxBytes" | "onWaiting"> {
    const { runtime, maxBytes, onWaiting } = this.#options;
    return { runtime, maxBytes, onWaiting: (waiting) => onWaiting(name, waiting) };
  }

  #serversUnlessClosing(group: Group): ChangingServers {
    if (this.#isClosing) throw new ClosedError();
    return this.#servers(group);
  }

  /**
   * Returns the group's endpoints on this node and its peers. The array also has their `ids`, and `onChange`, with
   * which a client subscribes to get a new such array whenever the members change.
   */
  #servers(group: Group): ChangingServers {
    const { peers } = this.#options;
    const ends = peers.endsOf(group.name);
    // Calls in flight keep their list, in which a node may have moved or left since.
    const endOf = (id: number): ClientEnd => ({
      call: (method, args, hint) => ends.get(id)?.call(method, args, hint) ?? Promise.resolve(null),
      about: () => ends.get(id)?.about?.() ?? { name: `node ${id}`, trouble: "it is no longer a member" },
    });

    const currentServers = (): ChangingServers => {
      // If most peers refuse this node's connections, a call fails at once instead of being retried.
      const others = peers.ids.map((id) => withFailFast(endOf(id), () => peers.refusal()));
      const servers = [group.localEnd, ...others].map((end) => untilClosed(end, this.#nodeState));
      const ids = [peers.myid, ...peers.ids];
      const onChange: ChangingServers["onChange"] = (listener) =>
        this.#followPeers(ids.slice(1), () => listener(currentServers()));
      return Object.assign(servers, { ids, onChange });
    };
    return currentServers();
  }

  /**
   * Calls `onChange` whenever the peers change, and at once if they already differ from `knownIds`. A client may
   * subscribe long after it got its servers: the clerk of a shard map waits until its first call.
   */
  #followPeers(knownIds: readonly number[], onChange: () => void): void {
    const { peers } = this.#options;
    peers.onChange(onChange);
    if (knownIds.join() !== peers.ids.join()) onChange();
  }
}
