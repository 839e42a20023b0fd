// Puts together the RPC services on a node's own port. Peers and clients each get their own set. A method's prefix
// selects a replicated group, or the reserved group "node" for the admin, backup and membership services.

import { RemoteError, Server, type Services } from "../../../labrpc/internal.js";
import { listen, type TransportServer } from "../../../transport/index.js";
import { NODE_GROUP } from "../../config/settings.js";
import { makePreferenceService } from "../group/leader-preference.js";
import type { Announcements } from "../membership/announcements.js";
import type { Joining } from "../joining/joining.js";
import { makePeerService } from "../../protocol/admin.js";
import { GROUP_SERVICE, groupServices } from "../../protocol/group-routes.js";
import { makeMembersService } from "../../protocol/members.js";
import { underCurrentUsers, usersOfPort } from "../users/native-port.js";
import type { NodeParts } from "../parts.js";
import { makeNodeService, type NodeActions } from "./admin-service.js";

type ListenerParts = NodeParts & { readonly membership: { readonly announcements: Announcements } };

/** Opens a node's port, with the services of its groups and those of the node itself. */
export function listenFor(parts: ListenerParts, actions: NodeActions, joining: Joining): Promise<TransportServer> {
  const { address, bind, myid, clusterId, engine, allowUnauthenticated } = parts.config;

  // The RPC servers of the reserved group "node": one for peers and one for clients.
  const servers = { peer: new Server(), client: new Server() };
  for (const server of [servers.peer, servers.client]) {
    server.addService(makeNodeService(actions, parts.access, parts.rotation));
  }
  for (const server of [servers.peer, servers.client]) server.addService(parts.backups.service);
  servers.peer.addService(joining.service);
  servers.peer.addService(parts.space.gate.service);
  servers.peer.addService(makePreferenceService(parts.groups));
  // With `Meet`, a peer introduces itself: it sends its id, and that of its data directory.
  servers.peer.addService(makePeerService((...introduction) => joining.meet(...introduction)));

  // Clients learn of new members with a long poll, and `pollObserver` tracks those clients.
  const { service: announcements, followers: pollObserver } = parts.membership.announcements;
  for (const server of [servers.peer, servers.client]) server.addService(announcements);
  servers.client.addService(
    makeMembersService(parts.peers, {
      clock: parts.runtime.clock,
      signal: parts.shutdown,
      observer: pollObserver,
      clients: () => parts.connectionBudget.used,
    }),
  );

  // `get` routes a call to any group. `keys` only supplies the names for the error about an unknown group, so it leaves
  // out a hidden system group.
  const groups = {
    get: (name: string) => (name === NODE_GROUP ? { servers } : parts.groups.get(name)),
    keys: () => [NODE_GROUP, ...parts.listed.keys()],
  };

  const clientServices = explainPrivateGroups(groupServices(groups, "client"), parts);
  // Users are told to retry their calls to custom groups while this node's replica of the users lags.
  const client = underCurrentUsers(clientServices, parts.users, myid);

  const { host, port } = address;
  return listen({
    ...bind,
    advertise: port === 0 ? { host } : { host, port },
    clusterId,
    nodeId: String(myid),
    engine,
    allowUnauthenticated,
    ...parts.transportOptions,
    connectionBudget: parts.connectionBudget,
    ...parts.peers.listenOptions,
    knownNodes: parts.knownNodes,
    // A client whose login is refused cannot poll the members, so `pollObserver` is told of such logins.
    users: parts.users === null ? undefined : usersOfPort(parts.users, pollObserver),
    // Without authentication every client is an operator, and a connection is no login.
    onLogin: parts.users === null ? undefined : (caller) => parts.access.audit.recordLogin(caller, "native"),
    server: { peer: groupServices(groups, "peer"), client: parts.metrics?.countingErrors(client) ?? client },
    roundTripMs: () => parts.peers.roundTripMs(),
  });
}

/**
 * Wraps the clients' services to give a helpful error for a private group: a custom group without `isOpen`, which only
 * nodes may call. The error reveals only the group's name, which every client can list, and nothing of its services.
 */
function explainPrivateGroups(services: Services, { options }: ListenerParts): Services {
  const { stateMachines = {}, groupSettings } = options;
  const privateGroups = Object.keys(stateMachines).filter((name) => !groupSettings?.[name]?.isOpen);
  if (privateGroups.length === 0) return services;
  return {
    accept: (route) => {
      const handler = services.accept(route);
      if (!(handler instanceof RemoteError) || handler.code !== "UNKNOWN_SERVICE") return handler;
      const name = privateGroups.find((each) => route.startsWith(`${each}/${GROUP_SERVICE}.`));
      if (name === undefined) return handler;
      const remedy = `to let every client that may connect call it, set groupSettings.${name}.isOpen on all nodes`;
      return new RemoteError("UNKNOWN_SERVICE", `group "${name}" takes calls only from its nodes; ${remedy}`);
    },
  };
}
