import type { ClientEnd } from "../../labrpc/internal.js";
import { withDeadline, type Clock } from "../../runtime/index.js";

/** The service with which a group's replicas confirm moves and recall reads, from cluster version 4 on. Only peers may call it. */
export const REPAIR_SERVICE = "Repair";
const CALL_TIMEOUT_MS = 2000;

/** The other replicas of a group, as a node knows them. */
export interface Peers {
  readonly endOf: (id: number) => ClientEnd | undefined;
  /** Returns whether the last comparison has found replicas that differ, and no majority. */
  readonly hasConflict: () => boolean;
}

/** Resolves to null if there is no reply in time. */
export function callPeer<T>(
  clock: Clock,
  end: ClientEnd | undefined,
  method: string,
  args: unknown,
): Promise<T | null> {
  const reply = end?.call<T>(`${REPAIR_SERVICE}.${method}`, args) ?? Promise.resolve(null);
  return withDeadline(clock, method, { timeoutMs: CALL_TIMEOUT_MS }, reply).catch(() => null);
}
