// The driver's side of `transferLeadership` (dissertation §3.10): the promises of the callers, which settle when the
// core reports the outcome (core/transfer.ts).
//
// kvraft's own callers can give a transfer internal options: which successors to prefer, and how long to wait. Their
// type is `TransferOptions`.

import type { CallOptions, Clock } from "../runtime/index.js";
import type { TransferOptions } from "./core/index.js";
import { TransferError } from "./errors.js";
import { Pending } from "./pending.js";

const TRANSFER_OPTIONS = Symbol("transfer options");

/**
 * Adds internal options to the public `options` of `transferLeadership`. They travel under a symbol, so a
 * `ReplicatedLog` that a program has implemented itself does not see them.
 */
export function withTransferOptions(transfer: TransferOptions, options?: CallOptions): CallOptions {
  return Object.assign({ [TRANSFER_OPTIONS]: transfer }, options);
}

export function transferOptionsOf(
  options: CallOptions & { readonly [TRANSFER_OPTIONS]?: TransferOptions },
): TransferOptions {
  return options[TRANSFER_OPTIONS] ?? {};
}

/** Pending transferLeadership calls. Only one transfer runs at a time, and a new one supersedes the old. */
export class TransferCalls extends Pending<void> {
  /** The id of the call that waits for the transfer in progress, or null if no call does. */
  #waitingId: number | null = null;

  constructor(clock: Clock) {
    super(clock, "leadership transfer", { mayStillHappen: true });
  }

  /** Runs `start` to begin the transfer for call `id`. `start` returns false if there is no transfer target. */
  begin(id: number, start: () => boolean): void {
    // During `start`, the core reports the end of the previous transfer, and the driver calls `end`. That outcome must
    // settle no call, so none is waiting meanwhile.
    const previousId = this.#waitingId;
    this.#waitingId = null;
    try {
      if (!start()) throw new TransferError("there is no other server to take over");
    } catch (error) {
      // The previous transfer goes on.
      this.#waitingId = previousId;
      return this.reject(id, error as Error);
    }

    // Keep the word "superseded" in the message: a client looks for it, and would otherwise retry.
    if (previousId !== null) this.reject(previousId, new TransferError("the transfer was superseded by a newer one"));
    this.#waitingId = id;
  }

  /** Settles the waiting call with the outcome that the core has reported. */
  end(ok: boolean): void {
    const id = this.#waitingId;
    if (id === null) return;
    this.#waitingId = null;

    if (ok) {
      this.resolve(id, undefined);
    } else {
      this.reject(id, new TransferError("the target did not take over in time"));
    }
  }
}
