import type { Clerk } from "../../../kvraft/index.js";
import type { NodeCluster } from "../../../tools/sweep/nodes/index.js";

export const CAPACITY = 3_000_000;
export const VALUE = "v".repeat(50_000);

export function limit(net: NodeCluster, ids = net.ids, bytes = CAPACITY): void {
  for (const id of ids) net.machine(id).disk.faults.capacityBytes = bytes;
}

/** Another program takes all the space that is free on a machine. */
export async function fillUp(net: NodeCluster, id: number): Promise<void> {
  const { disk } = net.machine(id);
  disk.faults.capacityBytes -= await disk.mount().freeBytes!("/data");
}

/** Puts new keys until a put fails, and returns their number and the error. */
export async function putUntilRefused(clerk: Clerk, folder = "big"): Promise<{ count: number; error: unknown }> {
  for (let count = 0; ; count++) {
    try {
      await clerk.put(`${folder}/${count}`, VALUE, { timeoutMs: 10_000 });
    } catch (error) {
      return { count, error };
    }
  }
}

/** Overwrites four keys with `bytes` in all. */
export async function overwrite(clerk: Clerk, bytes: number): Promise<void> {
  for (let i = 0; i * VALUE.length < bytes; i++) await clerk.put(`same/${i % 4}`, VALUE, { timeoutMs: 10_000 });
}

export const untilAll = (net: NodeCluster, state: string): Promise<unknown> =>
  net.until(() => net.running.every((node) => node.status().diskSpace === state));
