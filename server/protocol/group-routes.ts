// Routes RPCs to a node's groups. All groups of a node share its port and its connections. The transport knows nothing
// of groups, so the group is a prefix of the method name: "KVServer.Request" in the group "kv" is sent as
// "kv/KVServer.Request".

import { RemoteError, type ClientEnd, type Handler, type Server, type Services } from "../../labrpc/internal.js";
import { getOrMake } from "../../runtime/index.js";
import type { Role, TcpEnd } from "../../transport/index.js";

/** The name of the RPC service of every group with a custom state machine. */
export const GROUP_SERVICE = "Group";

/** Calls the services of one group on another node, over the connections that all groups share. */
export function groupEnd(node: TcpEnd, group: string): ClientEnd {
  /** Caches the prefixed name of each method. */
  const names = new Map<string, string>();
  const nameOf = (method: string): string => getOrMake(names, method, () => `${group}/${method}`);
  return { call: (method, args, hint) => node.call(nameOf(method), args, hint), about: () => node.about() };
}

/** An error quotes at most this many characters of an unknown group's name. */
const MAX_QUOTED_LENGTH = 100;

/** The RPC servers of a group: one for peers and one for clients. */
export interface Offering {
  readonly servers: Readonly<Record<Role, Server>>;
}

/** The groups of a node by name. This is a live view, because groups can be added later. */
type Offerings = Pick<ReadonlyMap<string, Offering>, "get"> & { keys(): Iterable<string> };

function split(route: string): { readonly route: string; readonly name: string; readonly method: string } {
  const slash = route.indexOf("/");
  return { route, name: route.slice(0, Math.max(slash, 0)), method: route.slice(slash + 1) };
}

/** Returns a router over the services that callers with this role may use, in all groups of this node. */
export function groupServices(groups: Offerings, role: Role): Services {
  let last = split("");
  const accept = (route: string): Handler | RemoteError => {
    if (route !== last.route) last = split(route);
    const { name, method } = last;
    const group = groups.get(name);
    if (group !== undefined) return group.servers[role].accept(method);
    const known = Array.from(groups.keys(), (each) => `"${each}"`).join(", ");
    const message = `no group "${name.slice(0, MAX_QUOTED_LENGTH)}" on this node; known are ${known}`;
    const remedy = name === "" ? '; put the group before the service\'s name, as in "ledger/Group"' : "";
    return new RemoteError("UNKNOWN_SERVICE", message + remedy);
  };
  return { accept };
}
