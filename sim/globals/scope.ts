// Decides whose clock and randomness a virtual global uses. An AsyncLocalStorage carries that along with the calling code.

import { AsyncLocalStorage } from "node:async_hooks";

import type { Clock, Random } from "../../runtime/index.js";

/** The date at which every run with virtual globals begins. */
export const VIRTUAL_EPOCH_MS = Date.UTC(2030, 0, 1);

/** What the globals stand for in one boot of a machine, or in a simulation's `main`. */
export interface Scope {
  readonly clock: Clock;
  readonly random: Random;
  /** Returns whole milliseconds since 1970. */
  timeOfDay(): number;
}

/** All runs share one storage, because Node 20 keeps a property name for each. */
let storage: AsyncLocalStorage<{ readonly owner: Scopes; readonly scope: Scope }> | undefined;
let openCount = 0;

/** The scopes of one run. */
export class Scopes {
  readonly #storage = (storage ??= new AsyncLocalStorage());
  readonly #main: Scope;
  /** The timers whose number the program has asked for, by that number. */
  readonly numberedTimers = new Map<number, object>();
  timerCount = 0;

  constructor(main: Scope) {
    this.#main = main;
    openCount++;
  }

  get current(): Scope {
    const entered = this.#storage.getStore();
    return entered?.owner === this ? entered.scope : this.#main;
  }

  /** Runs `act`, and all that it starts, in `scope`. */
  enter(scope: Scope, act: () => void): void {
    this.#storage.run({ owner: this, scope }, act);
  }

  /** Before Node 24, an enabled storage slows down every promise of the process. */
  close(): void {
    if (--openCount === 0) this.#storage.disable();
  }
}
