import type { NodeKVServer } from "../../../kvraft/internal.js";

/**
 * A node takes an early snapshot, to keep its restart short, after about 50,000 writes. Counting each write this many
 * times makes that five writes.
 */
const WRITE_WEIGHT = 10_000;

/** Makes a node overestimate the time to replay this server's log, so that a short run has early snapshots. */
export function hastenEarlySnapshots(kv: NodeKVServer | null): void {
  if (kv === null) return;
  const { state } = kv.replica;
  const counted = (): number => Reflect.get(Object.getPrototypeOf(state), "newCommands", state);
  Object.defineProperty(state, "newCommands", { get: () => WRITE_WEIGHT * counted(), configurable: true });
}
