// Revokes the leases that an earlier `openStore` of the same directory has granted. Their only holder was in that
// store's process, and the directory's lock shows that the store is closed. Without this, each short run would give a
// dead holder's lock its whole TTL.

import { isLocalLeaseId, type Granted, type NodeKVServer } from "../../kvraft/internal.js";
import type { ClientEnd } from "../../labrpc/internal.js";
import { KvraftError } from "../../runtime/index.js";

/**
 * Whether an earlier `openStore` has granted this lease. Such a lease has a special id and no owner. A lease of etcd's
 * API may have such an id too, but has an owner. A shared store uses ordinary ids, because its holders outlive it.
 */
export const isOfClosedStore = ({ id, owner }: Granted): boolean => isLocalLeaseId(id) && owner === undefined;

/** An endpoint that says whether it still holds calls back. */
export type GatedEnd = ClientEnd & { readonly isOpen: () => boolean };

/**
 * Returns an endpoint that passes no call on until the earlier store's leases are revoked. So it never revokes a lease
 * of its own clerk.
 */
export function afterLocalLeases(end: ClientEnd, server: NodeKVServer): GatedEnd {
  let isDone = false;
  let attempt: Promise<void> | undefined;
  const run = async (): Promise<void> => {
    try {
      await server.host.endLeases(isOfClosedStore);
      isDone = true;
    } catch (error) {
      // The node may not lead yet.
      if (!(error instanceof KvraftError)) throw error;
    }
  };
  const endLeases = (): Promise<void> => (attempt ??= run().finally(() => (attempt = undefined)));
  const begin = (): void => {
    if (!isDone && server.raft.getState().isLeader) void endLeases();
  };
  server.raft.onStateChange(begin);
  begin();
  return {
    ...end,
    isOpen: () => isDone,
    call: <R>(...call: Parameters<ClientEnd["call"]>): Promise<R | null> =>
      // To the clerk, null is a lost request, which it sends again.
      isDone ? end.call<R>(...call) : endLeases().then(() => (isDone ? end.call<R>(...call) : null)),
  };
}
