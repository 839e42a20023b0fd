// A client's retry of a transfer of leadership that the leader has given up. A leader does that if it loses its quorum,
// or has yet to reconnect to the target.

import { KvraftError, type Clock } from "../../runtime/index.js";
import { allGroups, type GroupStatus, type NodeStatus, type Sample } from "../protocol/status.js";
import { hasReason } from "../protocol/reasons.js";
import type { Deadline } from "../client/deadline.js";

const STALL_MS = 10_000;
const STATUS_TIMEOUT_MS = 1000;
const POLL_MS = 50;

interface TransferRetry {
  /** The present leader. */
  readonly leader: number;
  /** The time since the first attempt failed. The leader refuses the retry if another transfer has begun since. */
  readonly ageMs: number;
}

export interface TransferRoute {
  readonly clock: Clock;
  readonly group: string;
  /** Asks the leader for the transfer. */
  readonly request: (retry?: TransferRetry) => Promise<unknown>;
  /** Returns the statuses of the nodes that may take over. */
  readonly targets: (deadline: Deadline) => Promise<readonly Pick<Sample, "status" | "error">[]>;
}

/**
 * Resolves once the leader has given up leadership.
 * @throws the leader's first refusal, by `deadline` at the latest; TimeoutError if an attempt is in flight by then
 */
export async function transfer(route: TransferRoute, deadline: Deadline): Promise<void> {
  try {
    await route.request();
  } catch (error) {
    const hasGivenUp = error instanceof KvraftError && ["TRANSFER_FAILED", "NOT_LEADER"].includes(error.code);
    // A retry of a superseded transfer would undo the newer one.
    if (!hasGivenUp || hasReason(error.message, "superseded") || !(await takesOverLate(route, deadline))) throw error;
  }
}

async function takesOverLate({ clock, group, request, targets }: TransferRoute, deadline: Deadline): Promise<boolean> {
  const failedAtMs = clock.now();
  let hasRetried = false;
  let backlogEnd = Infinity;
  const outcome = await deadline.step(Math.min(deadline.leftMs(), STALL_MS)).poll(POLL_MS, async (leftMs) => {
    const samples = await targets(deadline.step(Math.min(leftMs, STATUS_TIMEOUT_MS)));
    const replicas = samples.flatMap(({ status }) => (status && voterOf(status, group)) ?? []);
    const roles = replicas.map(({ role }) => role);
    if (roles.includes("leader")) return "done";
    if (roles.includes("candidate")) return undefined;
    if (samples.every(({ status }) => status === null)) {
      return samples.some(({ error }) => hasReason(error, "silent")) ? undefined : "failed";
    }
    if (hasRetried) return "failed";
    // Another attempt would only stall the writes again until the target has stored the entries that it lacked.
    const followers = replicas.filter(({ leader, isCaughtUp }) => leader !== null && isCaughtUp);
    backlogEnd = Math.min(backlogEnd, ...followers.map(({ lastIndex }) => lastIndex));
    // A target that resumes with an outdated log campaigns and loses, and then any node may be elected.
    const leader = followers.find(({ durableIndex }) => durableIndex >= backlogEnd)?.leader ?? null;
    if (leader === null) return undefined;
    try {
      await request({ leader, ageMs: clock.now() - failedAtMs });
      return "done";
    } catch (error) {
      // A retry that is still in flight may yet succeed, so the first refusal would mislead the caller.
      if (!(error instanceof KvraftError) || error.code === "TIMEOUT") throw error;
      hasRetried = error.code !== "NOT_LEADER";
      return undefined;
    }
  });
  return outcome === "done";
}

/** Returns a node's replica of `group`, unless that is a learner, which cannot take over. */
function voterOf(status: NodeStatus, group: string): GroupStatus | undefined {
  const replica = allGroups(status)[group];
  const isLearner = replica?.members.members.some(({ id, isVoter }) => id === status.id && !isVoter);
  return isLearner ? undefined : replica;
}
