// Connects the replicated users to a node's native port, which serves kvraft's own protocol and not etcd's. The users
// are "current" while this node's replica of them has caught up.
//
// Once the users have been current, the node accepts their logins, even without a majority, so that users can ask for
// its status and members. Everything else needs current users: `Access` checks that for stores and operator commands,
// and this file for custom groups.

import { RemoteError, type Services } from "../../../labrpc/internal.js";
import { poll, type Clock } from "../../../runtime/index.js";
import { Status } from "../../../service/internal.js";
import type { TransportServer, Users } from "../../../transport/index.js";
import type { Followers } from "../../protocol/followers.js";
import { GROUP_SERVICE } from "../../protocol/group-routes.js";
import { isUser } from "./access.js";
import type { UserStore } from "../../system-group/users.js";

const POLL_MS = 50;

/** Resolves once the node has confirmed its users for the first time. */
export async function confirmUsers(users: UserStore, clock: Clock, signal: AbortSignal): Promise<void> {
  await poll(clock, { intervalMs: POLL_MS, signal }, () => (users.hasBeenCurrent = users.isCurrent()));
}

/**
 * Returns the users for the handshake. `followers`, which tracks the clients that poll the member list, hears of each
 * login that may be refused because the users are not current.
 */
export function usersOfPort(users: UserStore, followers: Followers): Users {
  return {
    find: (name) => users.find(name),
    isRemoved: (name) => users.isRemoved(name),
    get retiredKeys() {
      return users.retiredKeys;
    },
    wasCurrent: () => users.hasBeenCurrent,
    isCurrent: () => {
      if (users.isCurrent()) return true;
      followers.onTurnedAway();
      return false;
    },
  };
}

/** Makes users retry their calls to custom groups while the users are not current. */
export function underCurrentUsers(services: Services, users: UserStore | null, nodeId: number): Services {
  if (users === null) return services;
  const custom = `/${GROUP_SERVICE}.`;
  return {
    accept: (route) => {
      const handler = services.accept(route);
      if (handler instanceof RemoteError || !route.includes(custom)) return handler;
      return (args, caller) =>
        caller !== undefined && isUser(caller) && !users.isCurrent() ? [Status.retry, nodeId] : handler(args, caller);
    },
  };
}

/** Closes the connections of changed users, and those whose certificate names one. They may authenticate again. */
export class Dismissals {
  readonly #clock: Clock;
  readonly #port: () => TransportServer | undefined;
  readonly #names = new Set<string>();

  constructor(clock: Clock, port: () => TransportServer | undefined) {
    this.#clock = clock;
    this.#port = port;
  }

  /** Whether connections are still open that the users no longer allow. */
  get arePending(): boolean {
    return this.#names.size > 0;
  }

  /** The connections close after a timer, because this is called while a log entry is being applied. */
  add(name: string): void {
    if (!this.arePending) this.#clock.setTimeout(this.#dismiss, 0);
    this.#names.add(name);
  }

  readonly #dismiss = (): void => {
    const isChanged = (name: string): boolean => this.#names.has(name);
    this.#port()?.dismiss(({ role, name }, names) => role !== "node" && [name, ...names].some(isChanged));
    this.#names.clear();
  };
}
