// Deletes the keys of the tasks that end at the same time in one write, which the dispatcher's watch gets as one item.

import type { TxnOp } from "../kvraft/internal.js";
import { afterMicrotasks, type Clock } from "../runtime/index.js";

export class Deletes {
  readonly #clock: Clock;
  readonly #write: (ops: TxnOp[]) => Promise<unknown>;
  /** A batch cannot exceed the limit of `compare`, because a worker's concurrency does not. */
  #batch: { readonly ops: TxnOp[]; readonly written: Promise<unknown> } | undefined;

  constructor(clock: Clock, write: (ops: TxnOp[]) => Promise<unknown>) {
    this.#clock = clock;
    this.#write = write;
  }

  /** Resolves when the key has been deleted. */
  add(key: string): Promise<unknown> {
    if (this.#batch === undefined) {
      const ops: TxnOp[] = [];
      this.#batch = { ops, written: this.#writeSoon(ops) };
    }
    this.#batch.ops.push(["delete", key]);
    return this.#batch.written;
  }

  async #writeSoon(ops: TxnOp[]): Promise<void> {
    await new Promise<void>((resolve) => afterMicrotasks(this.#clock, resolve));
    this.#batch = undefined;
    await this.#write(ops);
  }
}
