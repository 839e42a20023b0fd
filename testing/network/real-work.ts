// Lets simulated programs use the computations that Node does in its thread pool, such as `crypto.subtle` and zlib's
// streams. They really run, but between two events, while virtual time stands still. So their duration cannot change
// the run.

import { types } from "node:util";

import type { Scopes } from "../../sim/internal.js";

/**
 * The results that depend on OpenSSL's randomness, such as generated keys, in call order. No seed controls them, so a
 * repeated run reuses those of the first run.
 */
export type Journal = { readonly name: string; readonly result: unknown }[];

export class RealWork {
  readonly #scopes: Scopes;
  readonly #journal: Journal;
  #position = 0;

  constructor(scopes: Scopes, journal: Journal) {
    this.#scopes = scopes;
    this.#journal = journal;
  }

  /** Calls `start` outside the simulation. Its result reaches the calling machine as an immediate. */
  run<T>(start: () => Promise<T>): Promise<T> {
    let outcome: Promise<T>;
    this.#scopes.realWork.push(() => (outcome = Promise.resolve().then(start)));
    return new Promise((resolve) => setImmediate(() => resolve(outcome)));
  }

  /** Returns what this call returned in an earlier run, or else the result of `make`. */
  repeat<T>(name: string, make: () => T): T {
    const at = this.#position++;
    if (this.#journal[at]?.name !== name) this.#journal[at] = { name, result: make() };
    return copyOf(this.#journal[at]?.result as T);
  }

  /** Like `run`, for work whose result is random. */
  async runRepeatably<T>(name: string, start: () => Promise<T>): Promise<T> {
    const first = this.repeat(name, (): { outcome?: Promise<T> } => ({}));
    return copyOf(await this.run(() => (first.outcome ??= start())));
  }
}

/** Copies bytes, and returns any other value as it is. */
export function copyOf<T>(value: T): T {
  if (types.isArrayBuffer(value)) return value.slice(0) as T;
  return types.isUint8Array(value) ? (Buffer.from(value) as T) : value;
}
