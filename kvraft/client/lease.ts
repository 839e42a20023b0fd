import { InvalidArgumentError, KvraftError, within, type CallOptions, type Clock } from "../../runtime/index.js";
import type { TimerHandle } from "../../runtime/index.js";
import { ClosedError } from "../../service/index.js";
import { isTtl, MAX_TTL_MS } from "../commands.js";
import { LeaseEndedError } from "../errors.js";

/** Keys that are put with this lease stay while this process keeps it up, and go all together when it ends. */
export interface Lease {
  /** Its number in the store. Other clients can put keys with it too: `{ lease: { id } }`. */
  readonly id: number;
  /**
   * Aborted when the lease may soon end, by this process' own clock. Its reason is a LeaseEndedError (LEASE_ENDED). To get the keys
   * back, ask for a new lease and put them with that one.
   */
  readonly signal: AbortSignal;
  /** Deletes its keys, in one revision. Never fails: where the cluster does not answer, they go after `ttlMs`. */
  release(): Promise<void>;
  [Symbol.asyncDispose](): Promise<void>;
}

export interface LeaseOptions extends CallOptions {
  /** When this process dies, the keys go after this time. Default 10 s. */
  readonly ttlMs?: number;
}

/** The part of the store that keeps leases up. */
export interface KeepAliveStore {
  readonly clock: Clock;
  /** Leases that this client keeps up. They end when it is closed. */
  readonly leases: Set<LeaseKeepAlive>;
  newLease(): number;
  /** Gives a lease its whole time again. Returns that time; 0: it has ended. */
  renew(lease: number, options: CallOptions): Promise<number>;
}

export interface LeaseStore extends KeepAliveStore {
  grant(lease: number, ttlMs: number, options: CallOptions): Promise<void>;
  revoke(lease: number, options: CallOptions): Promise<unknown>;
}

export const DEFAULT_TTL_MS = 10_000;
/** A lease is kept up this many times within its time. */
const KEEP_TIMES = 3;
/** This part of the time is left for its owner to stop, and for clocks that run at different speeds. */
const LAST_PART = 0.1;

/** A shorter lease would often end before the answer that it was kept up. */
export const MIN_KEEP_ALIVE_TTL_MS = 100;

/** @throws InvalidArgumentError */
export function checkTtl(ttlMs: unknown, least = 1): void {
  if (isTtl(ttlMs) && (ttlMs as number) >= least) return;
  throw new InvalidArgumentError(
    `ttlMs must be an integer from ${least} to ${MAX_TTL_MS} (100 years), not ${String(ttlMs)}`,
  );
}

/** Opens a lease for any number of keys. */
export async function openLease(
  store: LeaseStore,
  { ttlMs = DEFAULT_TTL_MS, ...options }: LeaseOptions,
): Promise<Lease> {
  checkTtl(ttlMs, MIN_KEEP_ALIVE_TTL_MS);
  return within(store.clock, "lease", options, async (limits) => {
    for (;;) {
      const lease: LeaseKeepAlive = new LeaseKeepAlive(store, {
        ttlMs,
        end: (given) => store.revoke(lease.id, given),
        lossOf: () => new LeaseEndedError("lease"),
      });
      await lease.begin((id) => store.grant(id, ttlMs, limits));
      if (lease.isClosed) throw new ClosedError();
      if (await lease.confirm(limits)) return lease;
      // The answer came so late that the lease may have ended.
      void lease.release();
    }
  });
}

export interface Terms {
  readonly ttlMs: number;
  /** Ends the lease on the servers. */
  readonly end: (limits: CallOptions) => Promise<unknown>;
  /** The reason of `signal`. */
  readonly lossOf: () => KvraftError;
}

/** Keeps a lease up until it is released or lost, and tells its owner in time when it is ending. */
export class LeaseKeepAlive implements Lease {
  readonly id: number;
  /** Its client was closed, and wants no other lease. */
  isClosed = false;
  readonly #store: KeepAliveStore;
  readonly #terms: Terms;
  /** Node makes the signal when it is first asked for, and that is slow. So this class checks `#isLost` instead. */
  readonly #lost = new AbortController();
  #isLost = false;
  /** Its owner counts on it, and hears of its end in time. */
  #isPromised = false;
  /** By this clock the lease lasts until then at least. */
  #endsAt = 0;
  #keepTimer: TimerHandle | undefined;
  #endTimer: TimerHandle | undefined;
  #isOver = false;

  constructor(store: KeepAliveStore, terms: Terms) {
    this.#store = store;
    this.#terms = terms;
    this.id = store.newLease();
  }

  get signal(): AbortSignal {
    return this.#lost.signal;
  }

  /** Keeps the lease up from now on. `grant` creates it on the servers. */
  async begin<T>(grant: (id: number) => Promise<T>): Promise<T> {
    this.#store.leases.add(this);
    const sentAt = this.#store.clock.now();
    try {
      const granted = await grant(this.id);
      // Its client may have been closed meanwhile.
      if (!this.#isOver) this.#keptAt(sentAt);
      return granted;
    } catch (error) {
      // It may be there all the same.
      void this.release();
      throw error;
    }
  }

  /** From now on its owner counts on it. False: it may have ended by now, because an answer came too late. */
  async confirm({ signal }: CallOptions): Promise<boolean> {
    if (this.#isLate) await this.#keep(signal);
    if (this.#isLate || this.#isLost) return false;
    this.#isPromised = true;
    this.#watchEnd();
    return true;
  }

  /** Asks the cluster, for this process may have slept. False: it has ended, or may have. */
  async isStillHeld(signal: AbortSignal): Promise<boolean> {
    await this.#keep(signal);
    return !this.#isLate && !this.#isLost;
  }

  get #isLate(): boolean {
    return this.#store.clock.now() >= this.#endsAt;
  }

  /** The time counts from before the question: the leader, who gives it, heard it later. */
  #keptAt(sentAt: number): void {
    const { ttlMs } = this.#terms;
    this.#endsAt = sentAt + ttlMs * (1 - LAST_PART);
    if (this.#isPromised) this.#watchEnd();
    this.#keepAt(sentAt + ttlMs / KEEP_TIMES);
  }

  #keepAt(at: number): void {
    const { clock } = this.#store;
    if (this.#keepTimer !== undefined) clock.clearTimeout(this.#keepTimer);
    this.#keepTimer = clock.setTimeout(() => void this.#keep(), at - clock.now());
  }

  #watchEnd(): void {
    const { clock } = this.#store;
    if (this.#endTimer !== undefined) clock.clearTimeout(this.#endTimer);
    this.#endTimer = clock.setTimeout(() => this.#lose(), this.#endsAt - clock.now());
  }

  async #keep(signal?: AbortSignal): Promise<void> {
    const { clock } = this.#store;
    const { ttlMs } = this.#terms;
    const sentAt = clock.now();
    // null: no answer.
    const keptMs = await this.#store.renew(this.id, { timeoutMs: ttlMs, ...(signal && { signal }) }).catch(() => null);
    if (this.#isOver || this.#isLost) return;
    // Its owner was promised to hear of its end in time, and a process that slept hears the answer first.
    if (keptMs === 0 || (this.#isPromised && this.#isLate)) this.#lose();
    else if (keptMs === null) this.#keepAt(clock.now() + ttlMs / KEEP_TIMES);
    else this.#keptAt(sentAt);
  }

  #lose(): void {
    this.#stop();
    this.#isLost = true;
    this.#lost.abort(this.#terms.lossOf());
  }

  #stop(): void {
    const { clock } = this.#store;
    for (const timer of [this.#keepTimer, this.#endTimer]) if (timer !== undefined) clock.clearTimeout(timer);
  }

  /** The client is closed: nobody keeps up its leases any more, so whoever works under one must stop. */
  close(): void {
    this.isClosed = true;
    void this.release();
    this.#lose();
  }

  /** Where the cluster does not answer, the end of the lease does the same. */
  async release(): Promise<void> {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#store.leases.delete(this);
    this.#stop();
    await this.#terms.end({ timeoutMs: this.#terms.ttlMs }).catch((error: unknown) => {
      if (!(error instanceof KvraftError)) throw error;
    });
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.release();
  }
}
