// What lease expiry (lease-expiry.ts and term-expiry.ts) needs from its server.

import type { Clock } from "../../runtime/index.js";
import type { ReadableState, WallClocks } from "../../service/internal.js";
import type { LeaderOp, WriteOp } from "../commands.js";
import type { Int64 } from "../etcd-commands.js";
import type { Granted, Leases } from "../store/leases/leases.js";
import type { Writers } from "./orphan-leases.js";
import type { TtlThrottle } from "./ttl-throttle.js";

export interface LeaseExpiryOptions {
  readonly clock: Clock;
  readonly leases: () => Leases;
  /** The largest entry of the log. Default: no limit. */
  readonly maxEntryBytes?: number;
  /** The term that this server leads; 0 if it does not. */
  readonly leadingTerm: () => number;
  /** Resolves once everything that is committed is applied here. Rejects if this server stops leading. */
  readonly readBarrier: () => Promise<unknown>;
  /** Resolves once the write is applied. If it rejects within the same term, the write is not in the log. */
  readonly propose: (op: WriteOp | LeaderOp) => Promise<unknown>;
  /**
   * Whether this leader is *fenced*: once it has passed its read barrier, an expiry that an earlier leader has proposed
   * can no longer take effect. Raft guarantees that. But the store can also run on Paxos, which may commit such an
   * entry late. Default: false.
   */
  readonly isFenced?: () => boolean;
  /**
   * Says when the store may be read. A long transaction is applied in slices, and between two of them a lease may be
   * missing and yet return with a rollback. So expiry waits until no entry is half applied.
   */
  readonly replica: ReadableState;
  /** The users that may write; see orphan-leases.ts. Undefined if the store has no users. */
  readonly writers?: Writers | undefined;
  /** Undefined if this server does not count downtime. */
  readonly wallClocks?: WallClocks | undefined;
  readonly throttle?: TtlThrottle;
  /**
   * Returns an upper bound for the time that an inherited lease has left. Processes that share a data directory know
   * one, because they record their keep-alives there (`RenewalRecord` in lease-expiry.ts).
   */
  readonly maxRemainingMs?: (lease: Granted) => number;
  /** Whether a lease's holder is known to be alive, because it runs in this process. Such a lease does not expire. */
  readonly isHeldHere?: (id: Int64) => boolean;
}
