// The client's side of a lease: `Clerk.lease`, and the keep-alive loop that leases and locks (locks/lock.ts) share. The
// client counts the TTL on its own clock, and aborts the lease's signal shortly before the leader could expire it.

import {
  Internal,
  ignoreExpected,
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
import { markLeaseId } from "../ids.js";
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

export interface KeepAliveStore {
  readonly clock: Clock;
  /** The leases that the clerk renews. Closing the clerk revokes them. */
  readonly leases: RenewedLeases;
  newLease(): number;
  /**
   * Explains why a request for a lease or a lock has timed out. Returns what each server that holds `key` last replied,
   * which goes into the timeout's error. The list is empty if those servers answer normally.
   */
  describeStall(key: string | undefined, timeoutMs: number): readonly LastReply[];
  /**
   * Resets a lease to its full TTL. Returns that TTL, or 0 if the lease has ended. A sharded store finds the lease
   * by `route`, which is the name of the lease's folder, or any key in that folder.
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
 * The first keep-alive is sent after this fraction of the TTL, which is sooner than the later ones. A leader writes a
 * log entry for the first renewal of a lease in its term, and replies only after that. On slow disks, this wait and a
 * change of leader could otherwise use up the TTL together.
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
  { ttlMs = DEFAULT_TTL_MS, folder, ...options }: LeaseOptions,
): Promise<Lease> {
  checkTtl(ttlMs, MIN_KEEP_ALIVE_TTL_MS);
  if (folder !== undefined && (!isText(folder) || folder.includes("/"))) {
    throw mustBe("folder", 'the part of a key before its first "/"', folder);
  }

  const grantAndConfirm = async (callOptions: CallOptions): Promise<Lease> => {
    for (;;) {
      const lease: LeaseKeepAlive = new LeaseKeepAlive(store, {
        id: markLeaseId(store.newLease(), Internal.isOfWorker in options),
        ttlMs,
        route: folder,
        end: (endOptions) => store.revoke(lease.id, endOptions, folder),
        lostError: () =>
          new LeaseEndedError(
            "lease",
            /* key */ undefined,
            lease.isClerkClosed ? "has ended, because its Clerk was closed" : undefined,
          ),
      });
      await lease.begin((id) => store.grant(id, ttlMs, callOptions, folder));
      if (lease.isClerkClosed) throw new ClosedError();
      if (await lease.confirm(callOptions)) return lease;
      // The reply came so late that the lease may have expired. Try again with a new lease.
      void lease.release();
    }
  };

  // `within` applies the caller's timeout and signal to all attempts together.
  const explainTimeout = (timeoutMs: number): readonly LastReply[] => store.describeStall(folder, timeoutMs);
  return within(store.clock, "lease", options, grantAndConfirm, explainTimeout);
}

export interface KeepAliveOptions {
  /** Default: a new id. */
  readonly id?: number;
  readonly ttlMs: number;
  /** The lease's folder, or any key in it, by which a sharded store finds the lease. */
  readonly route?: string | undefined;
  /** Revokes the lease on the servers. */
  readonly end: (callOptions: CallOptions) => Promise<unknown>;
  /**
   * Makes a local lease outlast its store by one TTL. The next `openStore` of the directory would revoke it at once.
   */
  readonly outlastStore?: () => Promise<unknown>;
  /** Creates the abort reason of the lease's `signal`. */
  readonly lostError: () => KvraftError;
}

/**
 * Whether a lease's owner may rely on it.
 *
 *   unconfirmed -> held  `confirm` has found it valid. From now on, the owner must be told before it can expire.
 *   unconfirmed -> lost  It has ended on the servers, the store was restored, or the clerk was closed.
 *   held        -> lost  The same, or its TTL has nearly run out on this process's clock. This state is final.
 *
 * A lease can be released in any of these states, and stays in its state then.
 */
type LeaseState = "unconfirmed" | "held" | "lost";

/**
 * Sends keep-alives until a lease is released or lost, and aborts `signal` before the lease can expire on the servers.
 *
 * The creator calls `begin` and then `confirm`, and hands the lease to its *owner*: the program that asked for the
 * lease or the lock. All three ways to end a lease stop its keep-alives:
 *
 *     method   aborts `signal`  revokes the lease on the servers
 *     release  no               now
 *     lose     yes              not yet; `release` or the closing clerk will
 *     abandon  yes              only when the function of `protect` returns; until then the TTL runs down
 *
 * `onClerkClose` and `releaseAfterWork` choose among those, by whether that function is running.
 */
export class LeaseKeepAlive implements Lease {
  readonly id: number;
  /** Whether the clerk was closed, in which case the caller must not retry with a new lease. */
  isClerkClosed = false;
  readonly #store: KeepAliveStore;
  readonly #options: KeepAliveOptions;
  readonly #abortController = new AbortController();
  /** The controller's signal. Node is slow to create one, so it stays undefined until somebody reads `signal`. */
  #signal: AbortSignal | undefined;
  #state: LeaseState = "unconfirmed";
  /** The lease is valid at least until this time, as `RenewedLeases.now` measures it. */
  #expiresAt = 0;
  #renewTimer: TimerHandle | undefined;
  #expiryTimer: TimerHandle | undefined;
  /** Whether the lease has been revoked or is being revoked. */
  #isReleased = false;
  /** Whether the function that was passed to `protect` is running. */
  #isRunningWork = false;
  /** Whether the owner has stopped waiting for that function. */
  #isAbandoned = false;

  constructor(store: KeepAliveStore, options: KeepAliveOptions) {
    this.#store = store;
    this.#options = options;
    this.id = options.id ?? store.newLease();
    bindMethods(this, ["release", Symbol.asyncDispose]);
  }

  get route(): string | undefined {
    return this.#options.route;
  }

  get signal(): AbortSignal {
    return (this.#signal ??= checkOnRead(this.#abortController.signal, () => this.#checkExpiry()));
  }

  /**
   * Runs whenever `signal` is read. The expiry timer is late if the owner has blocked the event loop, or if the system
   * was suspended.
   */
  #checkExpiry(): void {
    if (this.#state === "held" && !this.#isReleased && this.#mayHaveExpired) this.lose();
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
    if (this.#mayHaveExpired || this.#state === "lost") return false;
    this.#state = "held";
    this.#armExpiryTimer();
    return true;
  }

  /** Renews the lease now, because this process may have been paused. Returns false if it has or may have expired. */
  async isStillHeld(signal: AbortSignal): Promise<boolean> {
    await this.#renew(signal);
    return !this.#mayHaveExpired && this.#state !== "lost";
  }

  /** False until the reply to the grant has scheduled the first keep-alive. */
  get #hasBegunRenewing(): boolean {
    return this.#renewTimer !== undefined;
  }

  get #mayHaveExpired(): boolean {
    return this.#store.leases.now() >= this.#expiresAt && !this.#isKeptByStore;
  }

  /** Whether the store runs in this process and is working. Such a store expires no lease that this clerk renews. */
  get #isKeptByStore(): boolean {
    return this.#store.leases.areKeptByStore?.() === true;
  }

  /**
   * Counts the TTL from when the request was sent. That is safe, because the leader starts counting later, on receipt.
   */
  #onRenewed(sentAt: number): void {
    const { ttlMs } = this.#options;
    this.#expiresAt = sentAt + ttlMs * (1 - SAFETY_MARGIN_FRACTION);
    if (this.#state === "held") this.#armExpiryTimer();

    const delayMs = this.#hasBegunRenewing ? ttlMs / RENEWALS_PER_TTL : ttlMs * FIRST_RENEWAL_FRACTION;
    this.#scheduleRenewal(sentAt + delayMs);
  }

  #scheduleRenewal(at: number): void {
    const { clock } = this.#store.leases;
    if (this.#renewTimer !== undefined) clock.clearTimeout(this.#renewTimer);
    this.#renewTimer = clock.setTimeout(() => void this.#renew(), at - this.#store.leases.now());
  }

  #armExpiryTimer(): void {
    const { clock } = this.#store.leases;
    if (this.#expiryTimer !== undefined) clock.clearTimeout(this.#expiryTimer);
    const onTimer = (): void => {
      // If the store fails later, the next keep-alive notices that.
      if (!this.#isKeptByStore) this.lose();
    };
    this.#expiryTimer = clock.setTimeout(onTimer, this.#expiresAt - this.#store.leases.now());
  }

  async #renew(signal?: AbortSignal): Promise<void> {
    const { leases } = this.#store;
    const { ttlMs } = this.#options;
    const sentAt = leases.now();
    // Null means that the keep-alive failed or timed out.
    const renewedMs = await this.#store
      .renew(this.id, { timeoutMs: ttlMs, ...(signal && { signal }) }, this.#options.route)
      .catch(() => null);
    if (this.#isReleased || this.#state === "lost") return;

    // A TTL of 0 means that the lease has ended on the servers. And after a process pause, the reply can be handled
    // before the overdue expiry timer. The owner must still learn of the loss.
    if (renewedMs === 0 || (this.#state === "held" && this.#mayHaveExpired)) {
      this.lose();
    } else if (renewedMs === null) {
      this.#scheduleRenewal(leases.now() + ttlMs / RENEWALS_PER_TTL);
    } else {
      this.#onRenewed(sentAt);
    }
  }

  /** Called after a system suspend. The timers have stood still, but the lease has aged, so it is renewed at once. */
  onResume(): void {
    // If the grant is still in flight, its reply sets the timers.
    if (this.#state === "lost" || !this.#hasBegunRenewing) return;
    if (this.#state === "held" && this.#mayHaveExpired) return this.lose();
    if (this.#state === "held") this.#armExpiryTimer();
    this.#scheduleRenewal(this.#store.leases.now());
  }

  /**
   * Called when a test moves its fake timers forward. The store's TTLs follow those timers, but keep-alives follow the
   * real clock. So the lease is renewed at once, before the store can expire it.
   */
  onSkip(): void {
    if (this.#hasBegunRenewing) void this.#renew();
  }

  lose(): void {
    this.#store.leases.stopMonitoring(this);
    this.#clearTimers();
    this.#state = "lost";
    this.#abortSignal();
  }

  /**
   * If the clerk is closed, the reason's `cause` tells a listener that it cannot get a new lease or lock from this
   * clerk.
   */
  #abortSignal(): void {
    const reason = this.#options.lostError();
    if (this.isClerkClosed) reason.cause = new ClosedError();
    this.#abortController.abort(reason);
  }

  #clearTimers(): void {
    const { clock } = this.#store.leases;
    for (const timer of [this.#renewTimer, this.#expiryTimer]) if (timer !== undefined) clock.clearTimeout(timer);
  }

  /**
   * Runs a program's function that relies on the lease. If the clerk closes meanwhile, `signal` aborts, but the lease
   * is kept while the function winds down, and is released afterwards.
   */
  async protect<T>(work: () => T | Promise<T>): Promise<T> {
    if (this.isClerkClosed) throw new ClosedError();
    this.#isRunningWork = true;
    try {
      return await work();
    } finally {
      if (this.isDraining || this.#isAbandoned) void this.release();
      this.#isRunningWork = false;
    }
  }

  /** Whether the clerk is closed, but the function of `protect` still runs. */
  get isDraining(): boolean {
    return this.isClerkClosed && this.#isRunningWork;
  }

  /** Revokes the lease, and tells the owner through `signal`. */
  onClerkClose(): void {
    const wasClosed = this.isClerkClosed;
    this.isClerkClosed = true;
    if (!this.isDraining) {
      // The owner hears of it first, so that its last write precedes the revoke.
      this.lose();
      void this.release();
      return;
    }

    // A function still runs under the lease. Only ask it to stop, because `protect` releases the lease afterwards. One
    // more keep-alive gives the function a whole TTL for that, even if the lease is abandoned meanwhile.
    this.#checkExpiry();
    if (this.#state === "held" && !wasClosed) void this.#renew();
    this.#abortSignal();
  }

  /** Releases the lease. If the function of `protect` still runs, it keeps the lease until it stops, or for one TTL. */
  async releaseAfterWork(): Promise<void> {
    if (!this.#isRunningWork) return await this.release();
    // A closing clerk abandons the lease itself.
    if (this.isClerkClosed) return;
    if (this.#state === "held") void this.#renew();
    this.abandon();
  }

  /** Called when nobody waits for the function of `protect` any more. A release would let the next holder in. */
  abandon(): void {
    this.#isAbandoned = true;
    const mustOutlastStore = this.#state === "held" && this.#isKeptByStore;
    if (mustOutlastStore) this.#options.outlastStore?.().catch(ignoreExpected);
    this.lose();
    this.#store.leases.delete(this);
  }

  /** Stops the keep-alives and revokes the lease. If the cluster does not reply, the lease expires instead. */
  async release(): Promise<void> {
    if (this.#isReleased) return;

    this.#isReleased = true;
    this.#store.leases.delete(this);
    this.#clearTimers();
    await this.#options.end({ timeoutMs: this.#options.ttlMs }).catch(() => {});
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.release();
  }
}
