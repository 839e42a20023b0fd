// The client's side of `KvClient.transferLeadership`. It finds the group's leader, asks it to step down, and checks who
// wins the election. transfer-retry.ts repeats a request that the leader has given up.

import { checkOptions, type Clock } from "../../runtime/index.js";
import { ConfigError } from "../config/error.js";
import type { NodeAddress } from "../config/settings.js";
import type { NodeStatus, Sample } from "../protocol/status.js";
import { UnavailableError } from "../protocol/unavailable.js";
import { accepted, RETRY_MS, type AdminClient } from "./admin-client.js";
import { deadlineOf, type Deadline } from "../client/deadline.js";
import type { Discovery } from "../client/discovery.js";
import { leaderAmong } from "./leader-round.js";
import type { Reachability } from "../client/reachability.js";
import { transfer, type TransferRoute } from "./transfer-retry.js";

/**
 * The timeout within one round of the search for the leader. It is short, so that a silent node delays no later round.
 */
const ROUND_MS = 1000;

/** The arguments of the admin RPC `Transfer`. A null `target` lets the leader choose. Only a retry has an `ageMs`. */
type TransferArgs = [group: string, target: number | null, ageMs: number | null, leftMs: number];

/** A group, and the parts of a client that reach it. */
export interface GroupAccess {
  readonly group: string;
  readonly clock: Clock;
  readonly discovery: Discovery;
  readonly reachability: Reachability;
  readonly admin: AdminClient;
}

/** Transfers leadership to `target`, or else to a node of the leader's choice. Resolves to the new leader's id. */
export async function transferLeadership(
  access: GroupAccess,
  target: number | undefined,
  options: { timeoutMs?: number },
): Promise<number> {
  const { group, clock, discovery, admin } = access;
  checkOptions("transferLeadership", options, ["timeoutMs"]);
  const deadline = deadlineOf(clock, options.timeoutMs);
  const { id: oldLeader, preferredLeaders = [] } = await findLeader(access, deadline);
  // If the target leads already, there is usually nothing to do. But with `preferredLeaders` the leader must still get
  // the request, which stops it from handing over to a preferred node.
  if (target === oldLeader && preferredLeaders.length === 0) return oldLeader;

  // Sends one Transfer RPC. A retry goes to the present leader, and says how long ago the first attempt ended, so that
  // the leader can refuse it if a newer transfer has begun since.
  const request: TransferRoute["request"] = async (retry) => {
    const leftMs = deadline.leftMs();
    const args: TransferArgs = [group, target ?? null, retry?.ageMs ?? null, leftMs];
    const reply = await admin.call(retry?.leader ?? oldLeader, "Transfer", args, deadline.step(leftMs));
    // Any user may ask for the leader that the group already has.
    if (!reply.ok && reply.code === "NOT_PERMITTED" && target === oldLeader) return;
    accepted(reply);
  };
  const isWanted = ({ id }: Pick<NodeAddress, "id">): boolean =>
    target === undefined ? id !== oldLeader : id === target;
  const targets: TransferRoute["targets"] = (step) => admin.sample(discovery.members.filter(isWanted), step);
  await transfer({ clock, group, request, targets }, deadline);
  if (target === oldLeader) return oldLeader;

  // The old leader has stepped down. See who wins the election.
  const steppedDownAt = clock.now();
  const elected = await findLeader(access, deadline);
  if (isWanted(elected)) return elected.id;

  // A target that stalls while it syncs its vote misses writes, and loses its election. Ask the winner once more.
  await request({ leader: elected.id, ageMs: clock.now() - steppedDownAt });
  return (await findLeader(access, deadline, elected.id)).id;
}

/** Polls until a node other than `excludedId` reports that it is the leader, and returns its status. */
async function findLeader(access: GroupAccess, deadline: Deadline, excludedId?: number): Promise<NodeStatus> {
  const { group, discovery, reachability, admin } = access;
  const leader = await deadline.poll(RETRY_MS, async (leftMs) => {
    const timeoutMs = Math.min(leftMs, ROUND_MS);
    await reachability.waitForMembers(deadline.step(timeoutMs));
    const answers = discovery.members.map(async (node) => {
      const [{ id, status }] = (await admin.sample([node], deadline.step(timeoutMs))) as [Sample];
      if (status !== null && status.groups[group] === undefined) throw unknownGroupError(id, status, group);
      return status;
    });
    const found = await leaderAmong(answers, group);
    return found?.id === excludedId ? undefined : found;
  });
  if (leader !== undefined) return leader;

  const sought = excludedId === undefined ? "leader" : "new leader";
  throw new UnavailableError(`no ${sought} was found in time. ${reachability.describeOutage()}`);
}

function unknownGroupError(id: number, status: NodeStatus, group: string): ConfigError {
  const known = Object.keys(status.groups).join(", ");
  return new ConfigError("group", `node ${id} has no group "${group}"; it has ${known}`);
}
