// The client's side of a lease: `Clerk.lease`, and the keep-alive loop that leases and locks (locks/lock.ts) share. The
// client counts the TTL on its own clock, and aborts the lease's signal shortly before the leader could expire it.

import {
  InvalidArgumentError,
  KvraftError,
  mustBe,
  within,
  type CallOptions,
  type Clock,
  type LastReply,
} from "../../../runtime/index.js";
import type { TimerHandle } from "../../../runtime/index.js";
import { ClosedError } from "../../../service/internal.js";
import { isText, isTtl, MAX_TTL_MS } from "../../commands.js";
import { LeaseEndedError } from "../../errors.js";
import { bindMethods } from "./bind-methods.js";
import { checkOnRead } from "./checked-signal.js";
import type { RenewedLeases } from "./renewed-leases.js";

/**
 * A lease that the clerk renews automatically. All keys attached to it are deleted together when it expires or is
 * released.
 */
export interface Lease {
  /** The lease's id. Other clients can attach keys to the lease with `{ lease: { id } }`. */
  readonly id: number;
  /**
   * Aborts when the lease may soon expire, as measured by this process's clock. The reason is a `LeaseEndedError`
   * (`LEASE_ENDED`). To restore the keys, create a new lease and put them again, unless the reason's `cause` is a
   * `ClosedError` (`CLOSED`), which means that the clerk was closed. `aborted` and `throwIfAborted()` read the clock,
   * so they are right even after the event loop was blocked.
   */
  readonly signal: AbortSignal;
  /**
   * Revokes the lease and deletes its keys in one revision. Never rejects: if the cluster is unreachable, the keys
   * expire after `ttlMs`.
   */
  release(): Promise<void>;
  /** Calls `release()`, for `await using`. */
  [Symbol.asyncDispose](): Promise<void>;
}

/** Options for creating a lease. `timeoutMs` and `signal` limit that call, not the lease's lifetime. */
export interface LeaseOptions extends CallOptions {
  /**
   * The TTL in milliseconds, at least 100. If this process dies, the lease's keys expire after this time. Default:
   * 10,000.
   */
  readonly ttlMs?: number;
  /** The folder whose keys the lease may hold, such as "acme" for "acme/workers/7". A sharded store requires it. */
  readonly folder?: string;
}

/** The store operations that keep-alives need. */
export interface KeepAliveStore {
  readonly clock: Clock;
  /** The leases that the clerk renews. Closing the clerk revokes them. */
  readonly leases: RenewedLeases;
  newLease(): number;
  /** Says why the servers that hold `key` do not answer, or nothing if they do. */
  describeStall(key: string | undefined, timeoutMs: number): readonly LastReply[];
  /**
   * Resets a lease to its full TTL. Returns that TTL, or 0 if the lease has ended. `route` is a key in the lease's
   * folder.
   */
  renew(lease: number, options: CallOptions, route: string | undefined): Promise<number>;
}

export interface LeaseStore extends KeepAliveStore {
  grant(lease: number, ttlMs: number, options: CallOptions, route: string | undefined): Promise<void>;
  revoke(lease: number, options: CallOptions, route: string | undefined): Promise<unknown>;
}

export const DEFAULT_TTL_MS = 10_000;
/** The clerk renews a lease this many times per TTL. */
const RENEWALS_PER_TTL = 3;
/**
 * The first keep-alive is sent sooner, because it may wait for a log entry. On slow disks, that wait and a change of
 * leader could otherwise use up the TTL together.
 */
const FIRST_RENEWAL_FRACTION = 0.1;
/**
 * A lease is reported as lost this fraction of its TTL early, to give its owner time to stop and to allow for clock
 * drift.
 */
const SAFETY_MARGIN_FRACTION = 0.1;

/** A shorter lease would often expire before the reply to its keep-alive arrives. */
export const MIN_KEEP_ALIVE_TTL_MS = 100;

/** @throws InvalidArgumentError */
export function checkTtl(ttlMs: unknown, min = 1): void {
  if (isTtl(ttlMs) && (ttlMs as number) >= min) return;
  const found = typeof ttlMs === "string" ? JSON.stringify(ttlMs) : String(ttlMs);
  throw new InvalidArgumentError(`ttlMs must be an integer from ${min} to ${MAX_TTL_MS} (100 years), not ${found}`);
}

/** Grants a lease for any number of keys, and starts renewing it. */
export async function openLease(
  store: LeaseStore,
  { ttlMs = DEFAULT_TTL_MS, folder: route, ...options }: LeaseOptions,
): Promise<Lease> {
  checkTtl(ttlMs, MIN_KEEP_ALIVE_TTL_MS);
  if (route !== undefined && (!isText(route) || route.includes("/"))) {
    throw mustBe("folder", 'the part of a key before its first "/"', route);
  }
  const grant = async (callOptions: CallOptions): Promise<Lease> => {
    for (;;) {
      const lease: LeaseKeepAlive = new LeaseKeepAlive(store, {
        ttlMs,
        route,
        end: (passed) => store.revoke(lease.id, passed, route),
        lostError: () => new LeaseEndedError("lease", undefined, lease.isClosed),
      });
      await lease.begin((id) => store.grant(id, ttlMs, callOptions, route));
      if (lease.isClosed) throw new ClosedError();
      if (await lease.confirm(callOptions)) return lease;
      // The reply came so late that the lease may have expired. Try again with a new lease.
      void lease.release();
    }
  };
  return within(store.clock, "lease", options, grant, (timeoutMs) => store.describeStall(route, timeoutMs));
}

export interface KeepAliveOptions {
  readonly ttlMs: number;
  /** A key in the lease's folder, by which a sharded store finds the lease. */
  readonly route?: string | undefined;
  /** Revokes the lease on the servers. */
  readonly end: (callOptions: CallOptions) => Promise<unknown>;
  /** Creates the abort reason of the lease's `signal`. */
  readonly lostError: () => KvraftError;
}

/**
 * Sends keep-alives until a lease is released or lost, and aborts `signal` before the lease can expire on the servers.
 */
export class LeaseKeepAlive implements Lease {
  readonly id: number;
  /** Whether the clerk was closed, in which case the caller must not retry with a new lease. */
  isClosed = false;
  readonly #store: KeepAliveStore;
  readonly #options: KeepAliveOptions;
  /** Node creates a controller's signal lazily, which is slow, so this class checks `#isLost` instead. */
  readonly #lost = new AbortController();
  #signal: AbortSignal | undefined;
  #isLost = false;
  /** Whether the owner relies on the lease, and so must be notified before it expires. */
  #isConfirmed = false;
  /** The lease is valid at least until this time, as `RenewedLeases.now` measures it. */
  #expiresAt = 0;
  #renewTimer: TimerHandle | undefined;
  #expiryTimer: TimerHandle | undefined;
  #isReleased = false;
  #isProtecting = false;

  constructor(store: KeepAliveStore, options: KeepAliveOptions) {
    this.#store = store;
    this.#options = options;
    this.id = store.newLease();
    bindMethods(this, ["release", Symbol.asyncDispose]);
  }

  get route(): string | undefined {
    return this.#options.route;
  }

  get signal(): AbortSignal {
    return (this.#signal ??= checkOnRead(this.#lost.signal, () => this.#checkExpiry()));
  }

  /** The expiry timer is late if the owner has blocked the event loop, or if the system was suspended. */
  #checkExpiry(): void {
    if (this.#isConfirmed && !this.#isReleased && !this.#isLost && this.#mayHaveExpired) this.#lose();
  }

  /** Creates the lease on the servers by calling `grant`, and starts the keep-alives. */
  async begin<T>(grant: (id: number) => Promise<T>): Promise<T> {
    this.#store.leases.add(this);
    const sentAt = this.#store.leases.now();
    try {
      const granted = await grant(this.id);
      // The clerk may have been closed meanwhile.
      if (!this.#isReleased) this.#onRenewed(sentAt);
      return granted;
    } catch (error) {
      // The grant may have been applied despite the error.
      void this.release();
      throw error;
    }
  }

  /**
   * Hands the lease to its owner and arms the expiry timer. Returns false if a late reply means that it may have
   * expired.
   */
  async confirm({ signal }: CallOptions): Promise<boolean> {
    if (this.#mayHaveExpired) await this.#renew(signal);
    if (this.#mayHaveExpired || this.#isLost) return false;
    this.#isConfirmed = true;
    this.#armExpiryTimer();
    return true;
  }

  /** Renews the lease now, because this process may have been paused. Returns false if it has or may have expired. */
  async isStillHeld(signal: AbortSignal): Promise<boolean> {
    await this.#renew(signal);
    return !this.#mayHaveExpired && !this.#isLost;
  }

  get #mayHaveExpired(): boolean {
    return this.#store.leases.now() >= this.#expiresAt;
  }

  /**
   * Counts the TTL from when the request was sent. That is safe, because the leader starts counting later, on receipt.
   */
  #onRenewed(sentAt: number): void {
    const { ttlMs } = this.#options;
    this.#expiresAt = sentAt + ttlMs * (1 - SAFETY_MARGIN_FRACTION);
    if (this.#isConfirmed) this.#armExpiryTimer();
    const isFirst = this.#renewTimer === undefined;
    this.#scheduleRenewal(sentAt + (isFirst ? ttlMs * FIRST_RENEWAL_FRACTION : ttlMs / RENEWALS_PER_TTL));
  }

  #scheduleRenewal(at: number): void {
    const { clock } = this.#store.leases;
    if (this.#renewTimer !== undefined) clock.clearTimeout(this.#renewTimer);
    this.#renewTimer = clock.setTimeout(() => void this.#renew(), at - this.#store.leases.now());
  }

  #armExpiryTimer(): void {
    const { clock } = this.#store.leases;
    if (this.#expiryTimer !== undefined) clock.clearTimeout(this.#expiryTimer);
    this.#expiryTimer = clock.setTimeout(() => this.#lose(), this.#expiresAt - this.#store.leases.now());
  }

  async #renew(signal?: AbortSignal): Promise<void> {
    const { leases } = this.#store;
    const { ttlMs } = this.#options;
    const sentAt = leases.now();
    // Null means that the keep-alive failed or timed out.
    const renewedMs = await this.#store
      .renew(this.id, { timeoutMs: ttlMs, ...(signal && { signal }) }, this.#options.route)
      .catch(() => null);
    if (this.#isReleased || this.#isLost) return;
    // After a process pause the reply can be handled before the overdue expiry timer. The owner must still learn of the
    // loss.
    if (renewedMs === 0 || (this.#isConfirmed && this.#mayHaveExpired)) {
      this.#lose();
    } else if (renewedMs === null) {
      this.#scheduleRenewal(leases.now() + ttlMs / RENEWALS_PER_TTL);
    } else {
      this.#onRenewed(sentAt);
    }
  }

  onResume(): void {
    // Without a renewal timer the grant is still in flight, and its reply sets the timers.
    if (this.#isLost || this.#renewTimer === undefined) return;
    if (this.#isConfirmed && this.#mayHaveExpired) return this.#lose();
    if (this.#isConfirmed) this.#armExpiryTimer();
    this.#scheduleRenewal(this.#store.leases.now());
  }

  onSkip(): void {
    if (this.#renewTimer !== undefined) void this.#renew();
  }

  lose(): void {
    this.#lose();
  }

  #lose(): void {
    this.#store.leases.forget(this);
    this.#stop();
    this.#isLost = true;
    this.#abort();
  }

  /** The cause tells a listener that it cannot get a new lease or lock from this clerk. */
  #abort(): void {
    const reason = this.#options.lostError();
    if (this.isClosed) reason.cause = new ClosedError();
    this.#lost.abort(reason);
  }

  #stop(): void {
    const { clock } = this.#store.leases;
    for (const timer of [this.#renewTimer, this.#expiryTimer]) if (timer !== undefined) clock.clearTimeout(timer);
  }

  /** Runs a program's function. If the clerk closes meanwhile, the lease is kept so that the function can stop. */
  async protect<T>(work: () => T | Promise<T>): Promise<T> {
    if (this.isClosed) throw new ClosedError();
    this.#isProtecting = true;
    try {
      return await work();
    } finally {
      if (this.isDraining) void this.release();
      this.#isProtecting = false;
    }
  }

  /** Whether the clerk is closed, but the function of `protect` still runs. */
  get isDraining(): boolean {
    return this.isClosed && this.#isProtecting;
  }

  close(): void {
    this.isClosed = true;
    if (this.isDraining) return this.#abort();
    void this.release();
    this.#lose();
  }

  /** Stops the keep-alives and revokes the lease. If the cluster does not reply, the lease expires instead. */
  async release(...surplus: unknown[]): Promise<void> {
    // A release must never fail, so an argument causes only a warning.
    if (surplus.some((argument) => argument !== undefined)) this.#store.leases.warnOfArgument();
    if (this.#isReleased) return;
    this.#isReleased = true;
    this.#store.leases.delete(this);
    this.#stop();
    await this.#options.end({ timeoutMs: this.#options.ttlMs }).catch(() => {});
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.release();
  }
}
