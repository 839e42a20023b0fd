// An operator's transfer of leadership, from a client, `KvNode` or etcd's MoveLeader. The engine runs it (see
// consensus/core/transfer.ts). This file checks the request, and decides how long the engine waits for a stalled target.

import { TransferError, withWish } from "../../consensus/index.js";
import { InvalidArgumentError, type CallOptions } from "../../runtime/index.js";
import type { NodeParts } from "../parts/node-parts.js";
import { hasReason } from "../protocol/reasons.js";

/** The leader waits for this share of the caller's time, so that its refusal arrives before the caller's timeout. */
const WAIT_FRACTION = 0.9;

export interface NodeTransfer {
  readonly group: string;
  readonly target: number | undefined;
  readonly options?: CallOptions;
  /** The time that the caller has left. A client of release 0.6.0 or older does not say, and gets one short attempt. */
  readonly leftMs: number | undefined;
  /** If this is a client's retry, the time since its first attempt ended. */
  readonly ageMs?: number | undefined;
}

/** Resolves once this node has given way. @throws NotLeaderError, TransferError, TimeoutError, AbortError */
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
  // A retry must not undo a later transfer. Each operator's transfer pauses the preference on all nodes, which dates it.
  if (ageMs !== undefined && preference.hasPausedWithin(ageMs))
    throw new TransferError("the transfer was superseded by a newer one");
  preference.pause();
  if (leftMs === undefined) return await raft.transferLeadership(target, options);
  const giveUpAt = clock.now() + WAIT_FRACTION * leftMs;
  // A silent target may only be paused. One that refuses connections is down.
  const mayBeAlive = (): boolean => target === undefined || hasReason(parts.peers.troubleOf(target), "silent");
  const keepsWaiting = (): boolean => clock.now() < giveUpAt && mayBeAlive();
  await raft.transferLeadership(target, withWish({ keepsWaiting }, options));
}
