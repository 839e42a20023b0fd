import { InvalidArgumentError, KvraftError } from "../runtime/index.js";
import { makeService, type Service } from "../labrpc/internal.js";
import { NotLeaderError } from "../raft/internal.js";
import { checkGroup } from "../shards/internal.js";
import type { Access } from "./access.js";
import type { KnownPeer } from "./identity.js";
import { describeRequest, isMemberRequest, type MemberRequest } from "./member-change.js";
import type { Admission, AdmitRequest } from "./shards/protocol.js";
import type { NodeStatus } from "./status.js";
import type { Target } from "./system-state.js";
import { describeChange, describeFailure, isUserCommand, type UserCommand, type UserRecord } from "./users.js";

/** The admin service, which every node serves in the reserved group "node". */
export const NODE_SERVICE = "Node";
export const PEER_SERVICE = "Peer";

/** The operations that the admin service needs from its node. */
export interface NodeActions {
  status(): NodeStatus;
  /** Lists the users of the cluster. */
  users(): Promise<readonly UserRecord[]>;
  /** Resolves to whether the change was made. @throws KvraftError if the cluster has no authentication, and so no users. */
  changeUsers(command: UserCommand): Promise<boolean>;
  /** Checks and stores a change of members, if this node leads the system group. */
  changeMembers(request: MemberRequest): Promise<MemberReply>;
  /** Checks a group that should join a sharded store, and prepares it. */
  admitGroup(request: AdmitRequest): Promise<Admission>;
  /** Returns the id of the group's leader, or null if none is known. */
  leaderOf(group: string): number | null;
  /** @throws NotLeaderError, TransferError */
  transferLeadership(group: string, target?: number): Promise<void>;
  snapshot(group: string): Promise<void>;
}

/** The desired members after a request, and whether the request changed them. */
export interface MemberReply {
  readonly target: Target;
  readonly isNew: boolean;
}

/** The reply to an admin RPC. Errors are sent as data, so that their code reaches the caller. */
export type AdminReply =
  | {
      readonly ok: true;
      readonly status: NodeStatus;
      readonly users?: readonly UserRecord[];
      readonly change?: MemberReply;
      readonly admission?: Admission;
    }
  | { readonly ok: false; readonly code: string; readonly message: string; readonly leader: number | null };

/** The reply to the `Meet` RPC, with which a node introduces itself to a peer. */
export interface MeetReply {
  /** The random id of the replying node's data directory, which changes if the directory is wiped. */
  readonly incarnation: string;
  /** The replying node's record of the caller, after this call. */
  readonly known: KnownPeer;
  /** Whether the replying node has itself been refused because it lost its data. */
  readonly isRefused: boolean;
}

export function makeNodeService(node: NodeActions, access: Access): Service {
  const toReply = async (
    group: string | null,
    act: () => Promise<{ users: readonly UserRecord[] } | { change: MemberReply } | { admission: Admission } | void>,
  ): Promise<AdminReply> => {
    try {
      const result = (await act()) ?? {};
      return { ok: true, status: node.status(), ...result };
    } catch (error) {
      if (!(error instanceof KvraftError)) throw error;
      const leader = error instanceof NotLeaderError && group !== null ? node.leaderOf(group) : null;
      return { ok: false, code: error.code, message: error.message, leader };
    }
  };
  return makeService(NODE_SERVICE, {
    Status: (): AdminReply => ({ ok: true, status: node.status() }),
    Transfer: (args: unknown, caller) => {
      const [group, target] = parse(args);
      const what = `transfer leadership of group ${group} to ${target === null ? "another node" : `node ${target}`}`;
      const act = (): Promise<void> => node.transferLeadership(group, target ?? undefined);
      return toReply(group, () => access.operate(caller, what, act));
    },
    Snapshot: (args: unknown, caller) => {
      const [group] = parse(args);
      return toReply(group, () =>
        access.operate(caller, `take a snapshot of group ${group}`, () => node.snapshot(group)),
      );
    },
    Users: (_args: unknown, caller) =>
      toReply(null, async () => {
        await access.checkOperator(caller, "list the users");
        return { users: await node.users() };
      }),
    ChangeMembers: (args: unknown, caller) => {
      if (!isMemberRequest(args)) throw new InvalidArgumentError("malformed request: expected a change of members");
      const act = (): Promise<MemberReply> => node.changeMembers(args);
      return toReply(null, async () => ({
        change: await access.operate(caller, describeRequest(args), act, { isCheap: true }),
      }));
    },
    AdmitGroup: (args: unknown, caller) => {
      const [mapGroup, given, dryRun] = Array.isArray(args) ? (args as unknown[]) : [];
      if (typeof mapGroup !== "string" || typeof dryRun !== "boolean")
        throw new InvalidArgumentError("malformed request: expected a group name, a shard group and a boolean");
      const group = checkGroup(given);
      const what = `${dryRun ? "check" : "admit"} shard group ${group.name} at ${JSON.stringify(group.servers).slice(0, 500)}`;
      // An admission waits for another cluster, so it passes through the queue of operator commands without holding it.
      return toReply(null, async () => {
        await access.operate(caller, `begin to ${what}`, () => Promise.resolve(), { isCheap: true });
        return { admission: await node.admitGroup([mapGroup, group, dryRun]) };
      });
    },
    ChangeUsers: (args: unknown, caller) => {
      if (!isUserCommand(args)) throw new InvalidArgumentError("malformed request: expected a user command");
      const command = args as UserCommand;
      return toReply(null, () =>
        access.operate(caller, describeChange(command), async () => {
          const isDone = await node.changeUsers(command);
          if (!isDone) throw new KvraftError("NO_SUCH_USER", describeFailure(command));
        }),
      );
    },
  });
}

/** Creates the service with which nodes introduce themselves. Only peers may call it. */
export function makePeerService(
  meet: (id: number, incarnation: string, replace: boolean) => Promise<MeetReply>,
): Service {
  return makeService(PEER_SERVICE, {
    Meet: (args: unknown, caller): Promise<MeetReply> => {
      const [id, incarnation, replace] = Array.isArray(args) ? (args as unknown[]) : [];
      if (typeof id !== "number" || typeof incarnation !== "string" || typeof replace !== "boolean") {
        throw new InvalidArgumentError("malformed request: expected a node id, an incarnation and a boolean");
      }
      if (caller !== undefined && caller.name !== String(id)) {
        throw new InvalidArgumentError(`node "${caller.name}" cannot introduce node ${id}`);
      }
      return meet(id, incarnation, replace);
    },
  });
}

function parse(args: unknown): [group: string, node: number | null] {
  const [group, node = null] = Array.isArray(args) ? (args as unknown[]) : [];
  if (typeof group !== "string" || !(node === null || Number.isSafeInteger(node))) {
    throw new InvalidArgumentError("malformed request: expected a group name, and a node id or null");
  }
  return [group, node as number | null];
}
