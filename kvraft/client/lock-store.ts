// Gives locks, leases, `observe` and `follow` the few operations of the store that they need.
//
// They declare those operations as the interfaces `LockStore` and `LeaseStore`, and know nothing else of the Clerk.
// This file implements both on one Clerk's parts.

import { type CallOptions, type Runtime } from "../../runtime/index.js";
import type { InternalCallOptions } from "../../service/internal.js";
import { OpKind, QueryKind } from "../commands.js";
import type { Entry } from "../entry.js";
import { CompactedError } from "../errors.js";
import { checkKey, checkValue } from "./arguments.js";
import type { ListOptions } from "./call-options.js";
import { accepted, requestOptionsOf, query, submit, type StoreClient } from "./calls.js";
import { claimSuffix } from "./locks/claims.js";
import type { Clerk } from "./contract.js";
import { newLeaseId, newLocalLeaseId, randomName } from "./ids.js";
import type { LeaseStore } from "./leases/lease.js";
import type { LockStore } from "./locks/lock.js";
import type { RenewedLeases } from "./leases/renewed-leases.js";
import type { Watches } from "./watches/watch.js";

interface ClerkParts {
  readonly client: StoreClient;
  readonly runtime: Runtime;
  /**
   * The Clerk's methods for internal calls. They have no default timeout, and a test's spy on the Clerk misses them.
   */
  readonly clerk: Clerk;
  readonly leases: RenewedLeases;
  readonly watches: Watches;
}

export function lockStoreOf({ client, runtime, clerk, leases, watches }: ClerkParts): LockStore & LeaseStore {
  return {
    clock: runtime.clock,
    leases,
    newLease: () => (leases.areKeptByStore === undefined ? newLeaseId(runtime) : newLocalLeaseId(runtime)),
    describeStall: (key, timeoutMs) => client.describeStall(key, timeoutMs),
    grant: async (lease, ttlMs, options, route) => {
      const result = await submit(client, [OpKind.grant, lease, ttlMs], leaseCall(options, route));
      // This throws if the store has refused the grant.
      accepted("lease", undefined, result);
    },
    revoke: (lease, options, route) => client.submit([OpKind.revoke, lease], leaseCall(options, route)),
    join: async (queue, key, value, lease, ttlMs, options) => {
      checkValue(value);
      checkKey(key);
      // `putFor` puts the waiter's key with a new lease. Given `queue`, it also counts the waiters ahead in that queue.
      const op = [OpKind.putFor, key, value, lease, ttlMs, queue] as const;
      const [created, ahead] = accepted("lock", key, await submit(client, op, requestOptionsOf("lock", options, key)));
      return { created, ahead };
    },

    // `isTracked` makes the client accept these three requests even while it is closing. `isUrgent` lets a keep-alive
    // overtake the client's other calls.
    renew: (lease, options, route) =>
      query(client, [QueryKind.renewLease, lease], { ...leaseCall(options, route), isUrgent: true, isTracked: true }),
    deleteWhileClosing: (key, options) =>
      submit(client, [OpKind.delete, key], { ...requestOptionsOf("delete", options, key), isTracked: true }),
    touchWhileClosing: (key, ttlMs) => {
      const options = { ...requestOptionsOf("touch", { timeoutMs: ttlMs }, key), isTracked: true };
      return submit(client, [OpKind.touch, key, newLeaseId(runtime), ttlMs], options);
    },

    delete: (key, options) => clerk.delete(key, options),
    // `entries` returns all keys with the prefix, whereas `list` returns one page.
    entries: (prefix, options) => listAll(clerk, prefix, options),
    watch: (prefix, options) => clerk.watch(prefix, options),
    awaitPermit: (...args) => watches.awaitPermit(...args),
    list: (prefix, options) => clerk.list(prefix, options),

    // Returns a unique name for a waiter's key. The suffix describes this process and the semaphore's size.
    unique: (permits) => randomName(runtime.random) + claimSuffix(runtime, permits),
  };
}

/** A request about a lease has no key. In a sharded store, `route` is a key that chooses the shard instead. */
function leaseCall(options: CallOptions, route: string | undefined): InternalCallOptions {
  return requestOptionsOf("lease", options, /* key: */ undefined, /* span: */ undefined, route);
}

/**
 * Lists a whole wait queue. `list` fails with `CompactedError` if the queue keeps changing faster than it can be read.
 * This function then tries again.
 */
async function listAll(
  clerk: Clerk,
  prefix: string,
  options: ListOptions,
): Promise<{ entries: Entry[]; revision: number }> {
  for (;;) {
    try {
      return await clerk.list(prefix, options);
    } catch (error) {
      if (!(error instanceof CompactedError)) throw error;
    }
  }
}
