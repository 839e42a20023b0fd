// The messages of a node's admin service (status, users, members and the like), and of the RPC `Meet`, with which nodes
// exchange the ids of their data directories (../node/joining/admission-filter.ts). Nodes and clients share these
// types.

import type { DesiredMembers } from "../../consensus/index.js";
import { makeService, type Service } from "../../labrpc/internal.js";
import { InvalidArgumentError } from "../../runtime/index.js";
import type { User } from "../../transport/index.js";
import type { Admission } from "./shards.js";
import type { NodeStatus } from "./status.js";

/** The admin service, which every node serves in the reserved group "node". */
export const NODE_SERVICE = "Node";
export const PEER_SERVICE = "Peer";

/**
 * Whether an RPC is an admin call that may be slow: it works on a large state, or waits behind a call that does. Such a
 * call has no RPC timeout: it fails early only by its caller's `timeoutMs`, or if the connection is lost. `Status` is
 * never slow, and is polled.
 *
 * `method` has the form "group/Service.Method", as in "node/Node.Status". A forwarded call has "@<node id>/" before
 * that.
 */
export const isSlowAdminCall = (method: string): boolean =>
  method.includes(`/${NODE_SERVICE}.`) && !method.endsWith(".Status");

/**
 * The limit for a write that a node makes while a remote caller waits. The node's first write takes two commits,
 * because it has to open a client session first. Each commit may wait for two syncs of a slow disk. Background work
 * writes to the node's own groups without a timeout.
 */
export const WRITE_DEADLINE = { timeoutMs: 18_000 };

/** The target of a change of members: the desired members, as the system group stores them. */
export interface Target extends DesiredMembers {
  /** The ids that were removed most recently, which tell a repeated removal from a mistyped id. */
  readonly removed: readonly number[];
}

/** The desired members after a request, and whether the request changed them. */
export interface MemberReply {
  readonly target: Target;
  readonly isNew: boolean;
}

/**
 * The reply to an admin RPC. Errors are sent as data, so that their code reaches the caller. Every success has the
 * node's status. Each of its other fields belongs to one RPC, which the field's comment names first.
 */
export type AdminReply =
  | {
      readonly ok: true;
      readonly status: NodeStatus;
      /** `Users`: the cluster's users. */
      readonly users?: readonly UserRecord[];
      /** `Users`: the names of the removed users. */
      readonly removed?: readonly string[];
      /** `Users`: what the client needs to issue secrets. */
      readonly overview?: UsersOverview;
      /** `Rights`: the prefixes that the caller may read. */
      readonly readable?: readonly string[];
      /** `Rights`: whether the caller is an operator. */
      readonly isOperator?: boolean;
      /** `ChangeMembers`: the desired members after the request. */
      readonly change?: MemberReply;
      /** `AdmitGroup`: the result of checking a cluster that is to join a sharded store. */
      readonly admission?: Admission;
      /** `Verify`: by group, the index of the entry at which the replicas compare their states. */
      readonly comparisons?: Readonly<Record<string, number>>;
    }
  | {
      readonly ok: false;
      readonly code: string;
      readonly message: string;
      readonly leader: number | null;
    };

/** A user and its permissions. A prefix matches all keys that start with it, so "" matches every key. */
export interface UserRecord extends User {
  readonly name: string;
  readonly read: readonly string[];
  readonly write: readonly string[];
  /**
   * @internal The public key with which this user's client authenticates the nodes; see `UsersOverview`.
   * It is unknown if the secret was issued below cluster version 3.
   */
  readonly nodesKey?: Uint8Array;
}

/**
 * The data that a client needs to issue users' secrets. A node without a secret sends none.
 *
 * Authentication is mutual, so a user's secret also contains the nodes' public key. The nodes derive that key pair from
 * the secret that they share, and so it changes with that secret. The cluster then keeps the old pair, as a "retired
 * key", so that the users' existing secrets still work (../node/users/rotation.ts).
 */
export interface UsersOverview {
  /** The nodes' current public key, which goes into each new secret of a user. */
  readonly nodesKey: Uint8Array;
  /** The node's wall-clock time. If a user gets a new secret, the old one stays valid for a period from this time. */
  readonly timeMs: number;
  /** The users who should get a new secret, because theirs may contain an old public key of the nodes. */
  readonly toReissue: readonly string[];
  /** The old signing keys, encrypted under the nodes' secret. */
  readonly retiredKeys: readonly Uint8Array[];
}

/** The reply to the `Meet` RPC, with which a node introduces itself to a peer. */
export interface MeetReply {
  /** The random id of the replying node's data directory, which changes if the directory is wiped. */
  readonly incarnation: string;
  /** The replying node's record of the caller, after this call. */
  readonly known: KnownPeer;
  /** Whether the replying node may vote. */
  readonly isAdmitted: boolean;
}

/** A node's persistent record of one peer. */
export interface KnownPeer {
  /** The incarnation of the peer's data directory. */
  readonly incarnation: string;
  /**
   * Whether the node that keeps this record was fresh when it met the peer: it had a new data directory, and was not
   * allowed to vote yet. If it has been admitted since, the peer is a founder; see ../node/joining/seek-admission.ts.
   */
  readonly metFresh: boolean;
}

/**
 * Creates the service with which nodes introduce themselves. Only peers may call it. The caller of `Meet` sends:
 * - its own `id` and `incarnation`;
 * - false, which is unused, but which a node of 0.14.0 requires;
 * - optionally `meant`, the incarnation that it has recorded for this node. By that, a new node recognizes a call
 *   that is meant for an earlier node at its address.
 */
export function makePeerService(
  meet: (id: number, incarnation: string, meant?: string) => Promise<MeetReply>,
): Service {
  return makeService(PEER_SERVICE, {
    Meet: (args: unknown, caller): Promise<MeetReply> => {
      const [id, incarnation, , meant] = Array.isArray(args) ? (args as unknown[]) : [];
      if (typeof id !== "number" || typeof incarnation !== "string") {
        throw new InvalidArgumentError("malformed request: expected a node id and an incarnation");
      }
      if (caller !== undefined && caller.name !== String(id)) {
        throw new InvalidArgumentError(`node "${caller.name}" cannot introduce node ${id}`);
      }
      return meet(id, incarnation, typeof meant === "string" ? meant : undefined);
    },
  });
}
