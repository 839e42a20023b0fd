// An operator's transfer of leadership that begins on the node itself: through `KvNode`, or etcd's MoveLeader.

import { NotLeaderError, TransferError } from "../../consensus/index.js";
import { ignoreExpected, withDeadline, type CallOptions } from "../../runtime/index.js";
import { transfer, type TransferRetry, type TransferRoute } from "../client/transfer.js";
import { NODE_SERVICE, type AdminReply } from "../protocol/admin.js";
import type { NodeParts } from "../parts/node-parts.js";

export interface NodeTransfer {
  readonly group: string;
  readonly target: number | undefined;
  /** The limits of the first attempt. The signal also ends the wait that follows it. */
  readonly options: CallOptions;
  /** The wait for a stalled target ends at this time. With `-Infinity` there is only the first attempt. */
  readonly deadlineMs: number;
  /** Set if this is a client's retry; see `TransferRetry`. */
  readonly ageMs?: number | undefined;
}

/** Resolves once this node has given way. @throws NotLeaderError, TransferError, TimeoutError, AbortError */
export async function transferFrom(
  parts: Pick<NodeParts, "id" | "runtime" | "peers" | "group">,
  { group, target, options, deadlineMs, ageMs }: NodeTransfer,
): Promise<void> {
  const {
    peers,
    runtime: { clock },
  } = parts;
  const { raft, preference } = parts.group(group);
  const { signal } = options;
  const sampleOf = async (id: number, timeoutMs: number) => {
    const asking = withDeadline(clock, "the status", { ...options, timeoutMs }, peers.statusOf(id));
    return { status: (await asking.catch(ignoreExpected)) ?? null, error: peers.troubleOf(id) };
  };
  // Every operator's transfer pauses the preference on all nodes, so a later pause shows a later transfer.
  const checkRetry = (retryAgeMs: number): void => {
    if (preference.hasPausedWithin(retryAgeMs)) throw new TransferError("the transfer was superseded by a newer one");
  };
  const retryOn = async (retry: TransferRetry): Promise<void> => {
    checkRetry(retry.ageMs);
    if (retry.leader === parts.id) return await raft.transferLeadership(target);
    if (target === undefined) return;
    const reply = await peers.call<AdminReply>(retry.leader, `${NODE_SERVICE}.Transfer`, [group, target, retry.ageMs]);
    if (reply?.ok === true) return;
    throw reply?.code === "NOT_LEADER" ? new NotLeaderError(null) : new TransferError("the retry failed");
  };
  const route: TransferRoute = {
    clock,
    group,
    request: (retry) => {
      if (retry === undefined) return raft.transferLeadership(target, options);
      return withDeadline(clock, "the retry", { timeoutMs: Math.max(0, deadlineMs - clock.now()) }, retryOn(retry));
    },
    targets: async (timeoutMs) => {
      if (signal?.aborted === true || raft.status().killed) return [];
      return await Promise.all((target === undefined ? peers.ids : [target]).map((id) => sampleOf(id, timeoutMs)));
    },
  };
  if (ageMs !== undefined) checkRetry(ageMs);
  preference.pause();
  const transferring = transfer(route, deadlineMs);
  // If the signal has aborted already, the first attempt fails, and says that nothing was sent.
  if (signal?.aborted !== false) return await transferring;
  await withDeadline(clock, "leadership transfer", { signal }, transferring);
}
