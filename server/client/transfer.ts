// An operator's transfer of leadership. The leader takes no writes during a transfer, so it gives up soon. The caller
// waits longer for a target that is only paused, or that is still syncing its vote.

import { KvraftError, poll, type Clock } from "../../runtime/index.js";
import { allGroups, type Sample } from "../protocol/status.js";
import { isSilence } from "../protocol/unavailable.js";

const STALL_MS = 10_000;
const STATUS_TIMEOUT_MS = 1000;
const POLL_MS = 50;

export interface TransferRoute {
  readonly clock: Clock;
  readonly group: string;
  /** Asks the leader for the transfer. A retry names the present leader. */
  readonly request: (leader?: number) => Promise<unknown>;
  /** Whether the node that was asked first says that it no longer leads. */
  readonly isDeposed: (timeoutMs: number) => boolean | Promise<boolean>;
  /** Returns the statuses of the nodes that may take over. */
  readonly targets: (timeoutMs: number) => Promise<readonly Pick<Sample, "status" | "error">[]>;
}

/** Resolves once the leader has given way. @throws the leader's first refusal, by `deadline` at the latest */
export async function transfer(route: TransferRoute, deadline: number): Promise<void> {
  try {
    await route.request();
  } catch (error) {
    const hasGivenUp = error instanceof KvraftError && error.code === "TRANSFER_FAILED";
    // A retry of a superseded transfer would undo the newer one.
    if (!hasGivenUp || error.message.includes("superseded") || !(await takesOverLate(route, deadline))) throw error;
  }
}

async function takesOverLate(route: TransferRoute, deadline: number): Promise<boolean> {
  const { clock, group, request, isDeposed, targets } = route;
  const failedAtMs = clock.now();
  const limits = { intervalMs: POLL_MS, timeoutMs: Math.min(deadline - failedAtMs, STALL_MS) };
  let hasRetried = false;
  const outcome = await poll(clock, limits, async (leftMs) => {
    if (leftMs <= 0) return undefined;
    const timeoutMs = Math.min(leftMs, STATUS_TIMEOUT_MS);
    const wasDeposed = isDeposed(timeoutMs);
    const samples = await targets(timeoutMs);
    const replicas = samples.flatMap(({ status }) => (status && allGroups(status)[group]) ?? []);
    const roles = replicas.map(({ role }) => role);
    if (roles.includes("leader")) return "done";
    if (roles.includes("candidate")) return undefined;
    if (samples.every(({ status }) => status === null)) {
      const isStalled = samples.some(({ error }) => isSilence(error ?? ""));
      // If the leadership has moved without the target, a retry could undo another operator's later transfer.
      return isStalled && !(await wasDeposed) ? undefined : "failed";
    }
    // A target that answers at once was not paused, so another attempt would only stall the writes again.
    if (hasRetried || clock.now() - failedAtMs < POLL_MS) return "failed";
    // A target that resumes with an outdated log campaigns and loses, and then any node may be elected.
    const [leader] = replicas.flatMap((replica) => replica.leader ?? []);
    if (leader === undefined) return undefined;
    try {
      await request(leader);
      return "done";
    } catch (error) {
      if (!(error instanceof KvraftError)) throw error;
      hasRetried = error.code !== "NOT_LEADER";
      return undefined;
    }
  });
  return outcome === "done";
}
