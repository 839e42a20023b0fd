// The server's side of the admin RPCs behind `KvClient` and the command line: status, leadership transfer, snapshots,
// verification, users and members. Most errors are sent as data, so that their code reaches the client.
//
// `access.operate` (../users/access.ts) checks that the caller is an operator, and then queues the command: operator
// commands run one at a time, with a cooldown after each. A command that `isCheap` gets the shortest cooldown. If one
// that `isReplaceable` is slow, the next may begin sooner than usual, because a newer command supersedes it.

import { makeService, type Service } from "../../../labrpc/internal.js";
import { NotLeaderError } from "../../../raft/internal.js";
import { InvalidArgumentError, KvraftError } from "../../../runtime/index.js";
import { checkGroup } from "../../../shards/internal.js";
import { clip, quote } from "../../../transport/index.js";
import { describeRequest, isMemberRequest } from "../membership/plan-change.js";
import { NODE_SERVICE, type AdminReply, type MemberReply } from "../../protocol/admin.js";
import type { MemberRequest } from "../../protocol/member-request.js";
import type { NodeStatus } from "../../protocol/status.js";
import type { Admission, AdmitRequest } from "../../protocol/shards.js";
import type { Access } from "../users/access.js";
import type { Rotation } from "../users/rotation.js";
import {
  describeChange,
  describeFailure,
  isUserCommand,
  type UserCommand,
  type UserTable,
} from "../../system-group/users.js";
import type { NodeTransfer } from "./transfer-leadership.js";

/** The operations that the admin service needs from its node. */
export interface NodeActions {
  status(): NodeStatus;
  /** Lists the users of the cluster. */
  userTable(): Promise<UserTable>;
  /**
   * Resolves to whether the change was made. @throws KvraftError if the cluster has no authentication, and so no users.
   */
  changeUsers(command: UserCommand): Promise<boolean>;
  /** Checks and stores a change of members, if this node leads the system group. */
  changeMembers(request: MemberRequest): Promise<MemberReply>;
  /** Checks a group that should join a sharded store, and prepares it. */
  admitGroup(request: AdmitRequest): Promise<Admission>;
  /** Returns the id of the group's leader, or null if none is known. */
  leaderOf(group: string): number | null;
  /** @throws NotLeaderError, TransferError */
  transferOnce(request: NodeTransfer): Promise<void>;
  snapshot(group: string): Promise<void>;
  /**
   * Logs an entry in every group at which its replicas compare their states. Returns each entry's index, by group.
   * @throws UnavailableError
   */
  beginComparisons(): Promise<Record<string, number>>;
}

/** The fields that an RPC adds to a successful reply. */
type ReplyFields = Omit<AdminReply & { ok: true }, "ok" | "status">;

/** Creates the admin service, which checks the caller of each RPC and passes it on to the node. */
export function makeNodeService(node: NodeActions, access: Access, rotation: Pick<Rotation, "overview">): Service {
  /** Runs `act`, and turns its result or its KvraftError into a reply. A NotLeaderError names the leader of `group`. */
  const toReply = async (group: string | null, act: () => Promise<ReplyFields | void>): Promise<AdminReply> => {
    try {
      const result = (await act()) ?? {};
      return { ok: true, status: node.status(), ...result };
    } catch (error) {
      if (!(error instanceof KvraftError)) throw error;
      const leader = error instanceof NotLeaderError && group !== null ? node.leaderOf(group) : null;
      const { code, message } = error;
      return { ok: false, code, message, leader };
    }
  };

  return makeService(NODE_SERVICE, {
    Status: (): AdminReply => ({ ok: true, status: node.status() }),
    Transfer: (args: unknown, caller) => {
      const [group, target] = parseGroupAndNode(args);
      const what = `transfer leadership of group ${quote(group)} to ${target === null ? "another node" : `node ${target}`}`;
      const act = (queuedMs: number): Promise<void> =>
        node.transferOnce({ group, target: target ?? undefined, ...transferTimesOf(args, queuedMs) });
      return toReply(group, () => access.operate(caller, what, act, { isReplaceable: true }));
    },
    Snapshot: (args: unknown, caller) => {
      const [group] = parseGroupAndNode(args);
      return toReply(group, () =>
        access.operate(caller, `take a snapshot of group ${quote(group)}`, () => node.snapshot(group)),
      );
    },
    Verify: (_args: unknown, caller) =>
      toReply(null, async () => ({
        comparisons: await access.operate(caller, "verify the replicas", () => node.beginComparisons(), {
          isCheap: true,
        }),
      })),
    Users: (_args: unknown, caller) =>
      toReply(null, async () => {
        await access.checkOperator(caller, "list the users");
        const { users, removed } = await node.userTable();
        // The overview has what the operator's client needs to issue secrets, and names the users who need a new one.
        const overview = rotation.overview(users);
        return { users, removed, ...(overview && { overview }) };
      }),
    Rights: (_args: unknown, caller) =>
      toReply(null, async () => ({
        readable: await access.readableBy(caller),
        // A call from within this process has no `caller`, and may do everything.
        isOperator: !caller || access.isOperator(caller),
      })),
    ChangeMembers: (args: unknown, caller) => {
      if (!isMemberRequest(args)) throw new InvalidArgumentError("malformed request: expected a change of members");
      const act = (): Promise<MemberReply> => node.changeMembers(args);
      return toReply(null, async () => ({
        change: await access.operate(caller, describeRequest(args), act, { isCheap: true }),
      }));
    },
    AdmitGroup: (args: unknown, caller) => {
      // `mapGroup` names the key/value group that holds the shard map. The second argument is the group that joins.
      const [mapGroup, uncheckedGroup, dryRun] = Array.isArray(args) ? (args as unknown[]) : [];
      if (typeof mapGroup !== "string" || typeof dryRun !== "boolean") {
        throw new InvalidArgumentError("malformed request: expected a group name, a shard group and a boolean");
      }
      const group = checkGroup(uncheckedGroup);
      const addresses = clip(JSON.stringify(group.servers), 500);
      const what = `${dryRun ? "check" : "admit"} shard group ${quote(group.name)} at ${addresses}`;

      // Operator commands run one at a time, and an admission waits for another cluster. So only an empty command takes
      // its turn in that queue, and the admission runs afterwards.
      return toReply(null, async () => {
        await access.operate(caller, `begin to ${what}`, () => Promise.resolve(), { isCheap: true });
        return { admission: await node.admitGroup([mapGroup, group, dryRun]) };
      });
    },
    ChangeUsers: (args: unknown, caller) => {
      if (!isUserCommand(args)) throw new InvalidArgumentError("malformed request: expected a user command");
      const command = args as UserCommand;
      return toReply(null, () =>
        access.operate(caller, describeChange(command, access.users), async () => {
          const isDone = await node.changeUsers(command);
          // This code also stands for a full table of users, and the message says which it is.
          if (!isDone) throw new KvraftError("NO_SUCH_USER", describeFailure(command));
        }),
      );
    },
  });
}

/**
 * Returns the two optional arguments of `Transfer` that follow the group and the target, corrected for the wait in the
 * queue: for a retry, the time since the first attempt ended, and the time that the client has left.
 */
function transferTimesOf(args: unknown, queuedMs: number): Pick<NodeTransfer, "ageMs" | "leftMs"> {
  const [_group, _target, ageMs, leftMs] = args as unknown[];
  return {
    ageMs: typeof ageMs === "number" ? ageMs + queuedMs : undefined,
    leftMs: typeof leftMs === "number" ? leftMs - queuedMs : undefined,
  };
}

function parseGroupAndNode(args: unknown): [group: string, node: number | null] {
  const [group, node = null] = Array.isArray(args) ? (args as unknown[]) : [];
  if (typeof group !== "string" || !(node === null || Number.isSafeInteger(node))) {
    throw new InvalidArgumentError("malformed request: expected a group name, and a node id or null");
  }
  return [group, node as number | null];
}
