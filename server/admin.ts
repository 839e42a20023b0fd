import { InvalidArgumentError, KvraftError } from "../runtime/index.js";
import { makeService, type Service } from "../labrpc/index.js";
import { NotLeaderError } from "../raft/index.js";
import type { Access } from "./access.js";
import type { KnownPeer } from "./identity.js";
import type { NodeStatus } from "./status.js";
import { describeChange, isUserCommand, type UserCommand, type UserRecord } from "./users.js";

/** What every node offers beside its groups, in the group "node". */
export const NODE_SERVICE = "Node";
export const PEER_SERVICE = "Peer";

/** What the service asks of its node. */
export interface NodeActions {
  status(): NodeStatus;
  /** Of the cluster. */
  users(): Promise<readonly UserRecord[]>;
  /** Whether the change was made. @throws KvraftError where the cluster has no users */
  changeUsers(command: UserCommand): Promise<boolean>;
  /** The group's leader, by id. */
  leaderOf(group: string): number | null;
  /** @throws NotLeaderError, TransferError */
  transferLeadership(group: string, target?: number): Promise<void>;
  snapshot(group: string): Promise<void>;
}

/** Errors travel as data: their code must reach whoever asked. */
export type AdminReply =
  | { readonly ok: true; readonly status: NodeStatus; readonly users?: readonly UserRecord[] }
  | { readonly ok: false; readonly code: string; readonly message: string; readonly leader: number | null };

/** What node `id` of the cluster says when another one introduces itself. */
export interface MeetReply {
  /** Of the data directory of the node that answers. */
  readonly incarnation: string;
  /** What it knows now of the one that asked. */
  readonly known: KnownPeer;
  /** Whether the one that answers has been told that its own data are lost. */
  readonly isRefused: boolean;
}

export function makeNodeService(node: NodeActions, access: Access): Service {
  const carryOut = async (
    group: string | null,
    act: () => Promise<readonly UserRecord[] | void>,
  ): Promise<AdminReply> => {
    try {
      const users = await act();
      return { ok: true, status: node.status(), ...(users && { users }) };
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
      const what = `hand group ${group} over to ${target === null ? "another node" : `node ${target}`}`;
      const act = (): Promise<void> => node.transferLeadership(group, target ?? undefined);
      return carryOut(group, () => access.operate(caller, what, act));
    },
    Snapshot: (args: unknown, caller) => {
      const [group] = parse(args);
      return carryOut(group, () =>
        access.operate(caller, `take a snapshot of group ${group}`, () => node.snapshot(group)),
      );
    },
    Users: (_args: unknown, caller) =>
      carryOut(null, async () => {
        await access.checkOperator(caller, "list the users");
        return node.users();
      }),
    ChangeUsers: (args: unknown, caller) => {
      if (!isUserCommand(args)) throw new InvalidArgumentError("malformed request: it needs a change of a user");
      const command = args as UserCommand;
      return carryOut(null, () =>
        access.operate(caller, describeChange(command), async () => {
          const isDone = await node.changeUsers(command);
          if (!isDone) throw new KvraftError("NO_SUCH_USER", "there is no such user, or no room for another one");
        }),
      );
    },
  });
}

/** What only peers may call: clients do not introduce themselves. */
export function makePeerService(
  meet: (id: number, incarnation: string, replace: boolean) => Promise<MeetReply>,
): Service {
  return makeService(PEER_SERVICE, {
    Meet: (args: unknown, caller): Promise<MeetReply> => {
      const [id, incarnation, replace] = Array.isArray(args) ? (args as unknown[]) : [];
      if (typeof id !== "number" || typeof incarnation !== "string" || typeof replace !== "boolean") {
        throw new InvalidArgumentError(
          "malformed request: it needs the id of a node, its incarnation, and a yes or no",
        );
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
    throw new InvalidArgumentError("malformed request: it needs the name of a group, and the id of a node or null");
  }
  return [group, node as number | null];
}
