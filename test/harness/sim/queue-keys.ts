import { coreOf } from "../../../kvraft/client/core.js";
import { OpKind } from "../../../kvraft/commands.js";
import type { Clerk } from "../../../kvraft/index.js";

/** Puts keys into wait queues, in one revision. The Clerk refuses that, but a client of etcd's API can do it. */
export async function putQueueKeys(clerk: Clerk, keys: readonly string[]): Promise<void> {
  const puts = keys.map((key) => [OpKind.put, key, ""] as const);
  await coreOf(clerk)!.client.submit([OpKind.transaction, [], puts, []]);
}
