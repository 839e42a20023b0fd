// Lease expiry on one server, across changes of leadership. While the server leads, a `TermExpiry` (term-expiry.ts)
// holds that term's deadlines and timer. This file starts and stops it, passes it the store's lease events, and tells
// requests when they must wait. For example, they wait while a new leader deletes the keys whose TTL has run out.

import type { WallClocks } from "../../service/internal.js";
import { setsTtl } from "../command-table.js";
import type { WriteOp } from "../commands.js";
import type { Int64 } from "../etcd-commands.js";
import { withStamp } from "../stamps.js";
import type { Granted, LeaseListener } from "../store/leases/leases.js";
import { isPackedLease } from "../store/leases/ttl-leases.js";
import type { LeaseExpiryOptions } from "./expiry-options.js";
import { TermExpiry } from "./term-expiry.js";

export type { LeaseExpiryOptions };

/**
 * Carries the times of grants and keep-alives from one leader to the next, outside the log. That is possible if
 * processes on one machine share a data directory and take turns as its leader
 * (server/embedded/shared/lease-ledger.ts).
 */
export interface RenewalRecord {
  /** Called for each grant and keep-alive, before the holder gets its reply. */
  onRenewed(lease: Granted): void;
  onEnded(lease: Granted): void;
  /** Returns Infinity for an unknown lease. */
  remainingMs(lease: Granted): number;
}

/** What `leadingTerm` returns on a server that is not the leader. */
const NOT_LEADING = 0;
/** On a server that no longer leads, a read waits this long before it checks again. */
const DEPOSED_PAUSE_MS = 5;

/**
 * Expires leases while this server leads. It forwards the store's lease events to the `TermExpiry` of the current term.
 */
export class LeaseExpiry implements LeaseListener {
  /** Set, before this server leads, only if it shares its data directory with other processes. */
  renewalRecord: RenewalRecord | undefined;
  /** Set only in a store that one process has to itself. `LeaseExpiryOptions` describes it. */
  isHeldHere: LeaseExpiryOptions["isHeldHere"];
  readonly #options: LeaseExpiryOptions;
  #expiry: TermExpiry | null = null;

  constructor(options: LeaseExpiryOptions) {
    this.#options = {
      ...options,
      maxRemainingMs: (lease) => this.renewalRecord?.remainingMs(lease) ?? Infinity,
      isHeldHere: (id) => this.isHeldHere?.(id) === true,
    };
  }

  /** How long the earliest lease that still exists is overdue. It is 0 unless this server leads. */
  get lagMs(): number {
    return this.#expiry?.lagMs ?? 0;
  }

  get expiredCount(): number {
    return this.#expiry?.expiredCount ?? 0;
  }

  /** Whether expiry is so late that a read must check `isOverdue`, and wait for an overdue key to be deleted. */
  get holdsReads(): boolean {
    return this.#expiry?.holdsReads === true;
  }

  isOverdue(lease: Granted): boolean {
    return this.#expiry?.isOverdue(lease) === true;
  }

  /** Starts or stops expiring leases. Call it whenever this server may have gained or lost leadership. */
  startOrStop(): void {
    const term = this.#options.leadingTerm();
    const hasTermEnded = this.#expiry !== null && this.#expiry.term !== term;
    if (hasTermEnded) this.close();
    if (term === NOT_LEADING) return;

    if (this.#options.leases().size > 0) {
      this.#expiry ??= new TermExpiry(this.#options, term);
    } else if (!this.#options.replica.isReadable) {
      // The store may only seem to have no leases, because it is in the middle of an entry or a restore.
      this.#options.replica.whenReadable(() => this.startOrStop());
    }
  }

  /**
   * Returns null if this leader may serve reads and these writes now. Otherwise it resolves when the caller should
   * check again. The state must have all entries of earlier terms.
   */
  untilCaughtUp(ops: readonly (WriteOp | null)[] = []): Promise<void> | null {
    const { leases, wallClocks } = this.#options;
    if (wallClocks === undefined) return null;

    const needsStamp = ops.some(setsTtl);
    if (needsStamp && this.#mustPollBeforeStamp(wallClocks)) return wallClocks.poll();

    this.#expiry?.checkClocks();
    if (this.#expiry?.isCaughtUp === true) return null;
    // If no key has a TTL and no write sets one, there is nothing to catch up on.
    const ttlCount = leases().ttlClock.leaseCount;
    if (ttlCount === 0 && !needsStamp) return null;
    return this.#catchUp();
  }

  /** A stamp holds the wall-clock time, so the leader needs a recent poll of the servers' clocks. */
  #mustPollBeforeStamp(wallClocks: WallClocks): boolean {
    // A stamp fixes the key's wall-clock deadline for good. So if this server's clock has jumped, the leader asks the
    // other servers first.
    return !wallClocks.isFresh || wallClocks.hasJumped;
  }

  /** Resolves when this leader has deleted the overdue keys, or no longer leads. */
  #catchUp(): Promise<void> {
    this.startOrStop();
    const term = this.#options.leadingTerm();
    // A deposed server must not answer. The read barrier usually redirects the client, but a read at an earlier
    // revision may skip that barrier. The pause keeps the retries of such a read from spinning.
    if (term === NOT_LEADING) return this.#options.clock.sleep(DEPOSED_PAUSE_MS);
    this.#expiry ??= new TermExpiry(this.#options, term);
    return this.#expiry.catchUp();
  }

  /**
   * Returns a write with the leader's timestamp (stamps.ts) if it sets a TTL. `untilCaughtUp` must have just returned
   * null for it.
   */
  stamped<T extends WriteOp | null>(op: T): T {
    const stamp = setsTtl(op) && this.#options.wallClocks !== undefined ? this.#expiry?.stamp() : undefined;
    return stamp === undefined ? op : (withStamp(op as WriteOp, stamp) as T);
  }

  /**
   * The store calls this when a snapshot has replaced its leases. A server may become the leader before it has restored
   * its first snapshot, and then expiry begins here.
   */
  onReplaced(): void {
    this.startOrStop();
  }

  onRenewed(lease: Granted): void {
    if (this.#expiry === null) this.startOrStop();
    this.#expiry?.restart(lease);
    if (this.renewalRecord !== undefined && !isPackedLease(lease)) {
      this.renewalRecord.onRenewed(lease);
    }
  }

  onEnded(lease: Granted): void {
    this.#expiry?.deadlines.delete(lease);
    this.renewalRecord?.onEnded(lease);
  }

  /** Whether this leader has proposed the lease's expiry. */
  isEnding(id: Int64): boolean {
    return this.#expiry?.deadlines.ending.has(id) === true;
  }

  /**
   * Logs the first keep-alive of each lease in this term. That entry makes the next leader give the lease its full TTL,
   * so later keep-alives need no entry. Returns null if the keep-alives can be served now, and otherwise resolves when
   * the caller should check again.
   */
  logRenewals(ids: readonly Int64[]): Promise<void> | null {
    const { leases } = this.#options;
    const expiry = this.#expiry;
    // A server that was deposed after its read barrier cannot log anything. A resolved promise makes the caller start
    // over at once, and its next read barrier redirects the client.
    if (expiry === null) return this.#options.leadingTerm() === NOT_LEADING ? Promise.resolve() : null;

    const unlogged: Granted[] = [];
    for (const id of ids) {
      const lease = leases().get(id);
      if (lease === undefined || this.isEnding(id)) continue;
      const isLogged = leases().leaseClock.isRenewing(lease.epoch, expiry.term);
      if (!isLogged) unlogged.push(lease);
    }
    return unlogged.length === 0 ? null : expiry.renew(unlogged);
  }

  /**
   * Whether the log of this term already shows that the lease is being renewed, so that a keep-alive needs no entry.
   */
  isRenewing(lease: Granted): boolean {
    return this.#expiry !== null && this.#options.leases().leaseClock.isRenewing(lease.epoch, this.#expiry.term);
  }

  /**
   * Returns the milliseconds until a lease expires. A new leader that has not scheduled it yet goes by the lease clock.
   */
  remainingMs(lease: Granted): number {
    const { clock, leases } = this.#options;
    if (this.isEnding(lease.id)) return 0;
    const deadline = this.#expiry?.deadlines.get(lease);
    return Math.max(
      0,
      deadline === undefined ? leases().remainingMs(lease, leases().leaseClock.ms) : deadline - clock.now(),
    );
  }

  /** Returns `remainingMs` as reads report it to clients: a whole number, and at most the TTL. */
  timeLeft(lease: Granted): number {
    return Math.min(lease.ttlMs, Math.ceil(this.remainingMs(lease)));
  }

  close(): void {
    this.#expiry?.close();
    this.#expiry = null;
  }
}
