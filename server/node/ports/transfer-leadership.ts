// An operator's transfer of leadership, from a client, `KvNode` or etcd's MoveLeader. The engine runs it (see
// consensus/core/transfer.ts). This file checks the request, and decides how long the engine waits for a stalled
// target.

import { TransferError, withTransferOptions } from "../../../consensus/index.js";
import { InvalidArgumentError, poll, withDeadline, type CallOptions } from "../../../runtime/index.js";
import type { NodeParts } from "../parts.js";
import { NODE_SERVICE, type AdminReply } from "../../protocol/admin.js";
import { hasReason } from "../../protocol/reasons.js";

/** The leader waits for this share of the caller's time, so that its refusal arrives before the caller's timeout. */
const WAIT_FRACTION = 0.9;
const ELECTION_WAIT = { intervalMs: 50, timeoutMs: 10_000 };

export interface NodeTransfer {
  readonly group: string;
  readonly target: number | undefined;
  readonly options?: CallOptions;
  /** The time that the caller has left. Without it, the leader makes one short attempt. */
  readonly leftMs: number | undefined;
  /** If this is a client's retry, the time since its first attempt ended. */
  readonly ageMs?: number | undefined;
}

/** Resolves once this node has given up leadership. @throws NotLeaderError, TransferError, TimeoutError, AbortError */
export async function transferFrom(
  parts: Pick<NodeParts, "runtime" | "peers" | "group">,
  { group, target, options, leftMs, ageMs }: NodeTransfer,
): Promise<void> {
  const { clock } = parts.runtime;
  const { raft, preference } = parts.group(group);
  const { members } = raft.members().latest;
  const voters = members.flatMap(({ id, isVoter }) => (isVoter ? id : []));
  if (target !== undefined && !voters.includes(target)) {
    const isLearner = members.some(({ id }) => id === target);
    const what = isLearner ? `node ${target} is a learner; the voters` : `there is no node ${target}; known`;
    throw new InvalidArgumentError(`${what} are ${voters.join(", ")}`);
  }
  // A retry must not undo a later transfer. Each operator's transfer pauses `preferredLeaders` on all nodes, so the
  // time of that pause shows when the latest transfer began.
  if (ageMs !== undefined && preference.hasPausedWithin(ageMs)) {
    throw new TransferError("the transfer was superseded by a newer one");
  }
  preference.pause();
  if (leftMs === undefined) return await raft.transferLeadership(target, options);
  const giveUpAt = clock.now() + WAIT_FRACTION * leftMs;
  // A silent target may only be paused. One that refuses connections is down.
  const mayBeAlive = (): boolean => target === undefined || hasReason(parts.peers.troubleOf(target), "silent");
  const keepsWaiting = (): boolean => clock.now() < giveUpAt && mayBeAlive();
  await raft.transferLeadership(target, withTransferOptions({ keepsWaiting }, options));
}

/**
 * Like `transferFrom`, for a caller that does not retry as a `KvClient` does. A target that has stalled may have missed
 * writes, and then loses its election. So after a long transfer this waits for the winner, and asks it once more.
 */
export async function transferWithRetry(
  parts: Pick<NodeParts, "id" | "config" | "runtime" | "peers" | "group">,
  request: NodeTransfer,
): Promise<void> {
  const { clock } = parts.runtime;
  const { group, target, options, leftMs = Infinity } = request;
  const beganAt = clock.now();
  const replica = parts.group(group);
  const refusal = await transferFrom(parts, request).catch((error: unknown) => {
    // A leader that needs the stalled target for its quorum steps down while it waits.
    const hasSteppedDown = error instanceof TransferError && replica.leader === null && !replica.raft.status().killed;
    if (!hasSteppedDown || target === undefined || !hasReason(parts.peers.troubleOf(target), "silent")) throw error;
    return error;
  });
  const gaveWayAt = clock.now();
  if (target === undefined || (!refusal && gaveWayAt - beganAt < parts.config.electionTimeout)) return;
  const retry = async (): Promise<void> => {
    const elected = await poll(clock, ELECTION_WAIT, () => replica.leader ?? undefined);
    if (elected === undefined && refusal) throw refusal;
    if (elected === undefined || elected === target || options?.signal?.aborted === true) return;
    const ageMs = clock.now() - gaveWayAt;
    if (elected === parts.id) return await transferFrom(parts, { ...request, leftMs: undefined, ageMs });
    const reply = await parts.peers.call<AdminReply>(elected, `${NODE_SERVICE}.Transfer`, [group, target, ageMs]);
    if (reply?.ok !== true) {
      throw new TransferError(`node ${target} has lost the election to node ${elected}; try again`);
    }
  };
  const timeoutMs = Math.max(0, beganAt + leftMs - gaveWayAt);
  await withDeadline(clock, "leadership transfer", { ...options, timeoutMs }, retry());
}
