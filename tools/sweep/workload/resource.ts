// Checks the locks of a simulated run: mutual exclusion, FIFO order and fencing tokens. `places` is the number of
// permits.

import { wasAborted, type Lock } from "../../../kvraft/internal.js";
import type { ClientProcess } from "./client-process.js";
import type { StoreModel } from "../invariants/reference-model.js";
import type { Invariant } from "../invariant-list.js";

interface Holder {
  readonly lock: Lock;
  readonly process: ClientProcess;
  readonly boot: number;
  /** The time from which clock faults may affect this holder. */
  readonly sinceMs: number;
}

/**
 * The external resource that a lock protects. It records every holder, and rejects fencing tokens below the highest
 * seen. A lock aborts its holder's `signal` before another client acquires it, but a paused holder notices too late, so
 * the resource must reject it.
 */
export class Resource {
  readonly #prefix: string;
  readonly #places: number;
  readonly #model: StoreModel;
  readonly #fail: (rule: Invariant, message: string) => void;
  readonly #tokens = new Set<number>();
  #highest = 0;
  #holders: Holder[] = [];

  constructor(name: string, places: number, model: StoreModel, fail: (rule: Invariant, message: string) => void) {
    this.#prefix = `locks/${name}/`;
    this.#places = places;
    this.#model = model;
    this.#fail = fail;
  }

  /**
   * Records that a client acquired the lock. `sinceMs` is one lease TTL earlier; the lease was renewed after that time.
   */
  enter(lock: Lock, process: ClientProcess, sinceMs: number): void {
    const { token } = lock;
    if (this.#tokens.has(token)) this.#fail("lockTokens", `${this.#prefix} gives token ${token} out again`);
    this.#tokens.add(token);
    this.#checkTurn(token);
    if (lock.signal.aborted) this.#fail("lockHolders", `${this.#prefix} ${token} was lost before it was handed out`);
    this.#holders = this.#holders.filter((holder) => isHolding(holder));
    const others = this.#holders.filter((holder) => !this.#isExcused(holder));
    if (others.length >= this.#places) {
      const tokens = others.map((holder) => holder.lock.token).join(", ");
      this.#fail("lockHolders", `${this.#prefix} is given to ${token}, but its loss was not reported to ${tokens}`);
    }
    this.#holders.push({ lock, process, boot: process.boot, sinceMs });
  }

  /** Checks FIFO order: the new holder must have fewer waiters ahead of it than there are permits. */
  #checkTurn(token: number): void {
    const { items, revisions } = this.#model.store;
    const key = [...(revisions[token - 1]?.after.values() ?? [])].find((item) => item?.created === token)?.key;
    if (key?.startsWith(this.#prefix) !== true) {
      return this.#fail("lockTokens", `${this.#prefix} gives out token ${token}, which no waiter had queued for`);
    }
    const before = [...items.values()].filter((item) => item.key.startsWith(this.#prefix) && item.created < token);
    if (before.length < this.#places) return;
    this.#fail(
      "lockTurn",
      `${this.#prefix} goes to ${token} before ${before.map(({ created }) => created).join(", ")}`,
    );
  }

  /** The holder uses the resource. Returns false if its token is stale. */
  use(lock: Lock): boolean {
    const { token } = lock;
    const holder = this.#holders.find((one) => one.lock === lock);
    if (token >= this.#highest || this.#places > 1) {
      this.#highest = Math.max(this.#highest, token);
      return true;
    }
    if (!lock.signal.aborted && holder !== undefined && !this.#isExcused(holder)) {
      this.#fail(
        "lockHolders",
        `${this.#prefix} ${token} is fenced off by token ${this.#highest}, but its holder was not notified`,
      );
    }
    return false;
  }

  leave(lock: Lock): void {
    this.#holders = this.#holders.filter((holder) => holder.lock !== lock);
  }

  #isExcused({ process, sinceMs }: Holder): boolean {
    return mayNotKnow(process, this.#model, sinceMs);
  }
}

/**
 * Whether a lease that was granted after `sinceMs` may have expired without its owner knowing: either the owner is or
 * just was paused, or a leader's clock ran faster than leases allow for.
 */
export function mayNotKnow(process: ClientProcess, model: StoreModel, sinceMs: number): boolean {
  return process.isAsleep || process.wokeAtMs >= sinceMs || model.wasFastSince(sinceMs);
}

/**
 * Whether a holder still believes that it has the lock. It avoids `signal.aborted`, because reading that would itself
 * notify the holder, and so hide a missing timer.
 */
const isHolding = ({ lock, process, boot }: Holder): boolean => process.boot === boot && !wasAborted(lock.signal);
