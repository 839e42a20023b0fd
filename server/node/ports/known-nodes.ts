// Decides which certificates are nodes', in a cluster that has TLS but neither a secret nor `tls.nodeName`. Only a
// numeric name marks a node's certificate there, and the authority may also issue such names to others, such as staff
// numbers. So a number counts only if it is *known*: the id of a present, future or removed member.
//
// A node with an unknown id is still served where a procedure needs it:
//
//   it waits to be added, or was removed    It may ask for this node's standing and status.
//   this node has missed its addition       It may take part in the consensus of a group that has no other leader here.
//   it belongs to the same sharded store    The map's cluster asks the groups for their ids. A group cannot ask back,
//                                           because it does not follow the map's addresses; see `#mayHoldMap`.

import { ShardMemberAt } from "../../../shards/internal.js";
import { DEFAULT_USER, RefusedError, type NodeCertificates, type NodeClaim } from "../../../transport/index.js";
import { NODE_GROUP, USERS_GROUP } from "../../config/settings.js";
import type { Group } from "../group/group.js";
import type { NodeParts } from "../parts.js";
import { NODE_SERVICE, PEER_SERVICE } from "../../protocol/admin.js";
import { JOINING_SERVICE } from "../../protocol/standing.js";
import type { GroupNodeIds } from "../shards/group-node-ids.js";
import type { SystemState } from "../../system-group/system-state.js";

/** The calls that any node may make. `Meet` makes its own check of the caller's id. */
const OPEN_ROUTES = [`${JOINING_SERVICE}.Standing`, `${NODE_SERVICE}.Status`, `${PEER_SERVICE}.Meet`].map(
  (method) => `${NODE_GROUP}/${method}`,
);

type Parts = Pick<NodeParts, "config" | "identity" | "groups" | "listed" | "keyring">;

export class KnownNodes implements NodeCertificates {
  readonly #parts: Parts;
  readonly #system: SystemState;
  readonly #storeIds: GroupNodeIds;

  constructor(parts: Parts, system: SystemState, storeIds: GroupNodeIds) {
    this.#parts = parts;
    this.#system = system;
    this.#storeIds = storeIds;
  }

  /** Whether nothing but a numeric name marks a caller as a node. */
  get #reliesOnIds(): boolean {
    const { secret, tls } = this.#parts.keyring;
    return secret === undefined && tls !== undefined && tls.nodeName === undefined;
  }

  isKnown(id: string): boolean {
    const { config, groups, identity } = this.#parts;
    if (!this.#reliesOnIds) return true;

    const isId = (each: number): boolean => String(each) === id;
    const isIn = (nodes: readonly { readonly id: number }[] = []): boolean => nodes.some((node) => isId(node.id));
    const isInLog = ({ raft }: Group): boolean => {
      const { committed, latest } = raft.members();
      return isIn(latest.members) || isIn(committed.members);
    };
    const { members, removed = [] } = this.#system.target ?? {};
    if (isIn(config.nodes) || identity.founders.some(isId) || isIn(members) || removed.some(isId)) return true;
    return [...groups.values()].some(isInLog) || this.#storeIds.has(id);
  }

  mayCall(id: string, route: string): boolean {
    if (this.isKnown(id) || OPEN_ROUTES.includes(route)) return true;

    const name = route.slice(0, route.indexOf("/"));
    const log = this.#parts.groups.get(name)?.raft;
    if (log === undefined || !route.startsWith(`${name}/${log.service.name}.`)) return false;
    // The admission filter (../joining/admission-filter.ts) then checks that the sender knows this data directory.
    const leader = log.leaderHint();
    return leader === null || String(leader) === id;
  }

  refusalOf(ids: readonly string[], claim?: NodeClaim): RefusedError | null {
    if (!this.#reliesOnIds || ids.some((id) => this.isKnown(id))) return null;
    if (claim !== undefined && this.#mayHoldMap(claim)) return null;

    const message =
      `the certificate names the number ${ids[0]}, but this cluster has no such node; use the certificate of a member or ` +
      "of a user, or set tls.nodeName on the nodes to say which certificates are nodes'";
    // A replica that lags may lack the node's addition, or the cluster's part in a sharded store.
    const isFinal = this.#isCurrent && this.#storeIds.refresh();
    return new RefusedError(isFinal ? "auth" : "busy", message);
  }

  /**
   * Whether a caller may have the certificate of a node in the cluster with the shard map. An ordinary client makes
   * neither of the two claims that this relies on, but a modified one can.
   */
  #mayHoldMap({ isNode, clusterIdentity }: NodeClaim): boolean {
    const { identity, listed } = this.#parts;
    const groups = [...listed.values()].filter(({ name }) => name !== USERS_GROUP);
    const ownMaps = groups.map(({ kv }) => kv?.group.mapOf);
    const stores = groups.flatMap(({ kv }) => kv?.group.enrollment?.member[ShardMemberAt.store] ?? []);
    const isShardGroup = stores.some((store) => !ownMaps.includes(store));

    // An empty cluster has nothing to give away, and lets another cluster's node join it to a store.
    if (!isShardGroup) return isNode && this.#isCurrent && this.#hasNoUsers && groups.every(isEmptyStore);

    // A client can name this cluster's identity at its first login only if it has read the map.
    if (isNode || clusterIdentity === identity.clusterIdentity) return true;
    // A map below cluster version 3 has no identities, and sends no acknowledgements. A restore drops those too.
    return this.#isCurrent && this.#system.mapAcks.size === 0 && identity.instanceId === null;
  }

  get #hasNoUsers(): boolean {
    return this.#system.list().every(({ name }) => name === DEFAULT_USER);
  }

  get #isCurrent(): boolean {
    return [...this.#parts.groups.values()].every(({ service }) => service.isCurrent);
  }
}

const isEmptyStore = ({ kv }: Group): boolean => kv !== null && !kv.group.hasPlainData && !kv.group.isSharded;
