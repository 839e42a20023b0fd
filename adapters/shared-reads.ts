// Read coalescing for a popular key, such as one session or one rate-limit counter. The Express adapters use it.
//
// A Clerk's `entry` waits for its earlier writes of the key, and holds up its later ones. If reads and writes
// alternate, each pair therefore costs a sync. So once a write waits behind a read, further reads wait here and share
// the next one. No caller joins a read that has begun, because that could miss another process's write, such as a
// logout. Each waiter has its own timeout. The reads of a wrapped Clerk are not shared, because a wrapper may pick
// a tenant by its caller, and its timeout and its `close` are out of reach.

import { awaitEntry, type Entry } from "../kvraft/internal.js";
import { getOrMake } from "../runtime/index.js";
import type { PrefixedKeys } from "./prefixed-keys.js";

type Read = Promise<Entry | null>;

interface Waiter {
  /** The keys of the waiter's call, which the Clerk admits while it closes. */
  readonly keys: PrefixedKeys;
  readonly resolve: (read: Read) => void;
}

/** The reads of one name. The state exists only while one is in flight. */
interface State {
  inFlight: number;
  /** Whether a write has followed the newest read in flight. */
  blocksWrite: boolean;
  /** The number of writes that have replaced or deleted the value. */
  replacements: number;
  /** Whether a caller has begun to wait during the current synchronous run of the program. */
  hasNewWaiter: boolean;
  readonly waiters: Set<Waiter>;
}

export class SharedReads {
  readonly #states = new Map<string, State>();

  /**
   * Returns the entry as it was at some moment during this call. Other callers may get the same object. `keys` come
   * from `PrefixedKeys.keepOpen`.
   */
  entry(keys: PrefixedKeys, name: string): Read {
    if (keys.coreForSharedReads === undefined) return keys.entry(name);
    const state = this.#stateOf(name);
    if (!state.blocksWrite) return this.#send(keys, name, state);
    if (!state.hasNewWaiter) void Promise.resolve().then(() => (state.hasNewWaiter = false));
    state.hasNewWaiter = true;
    let waiter: Waiter;
    const read: Read = new Promise((resolve) => state.waiters.add((waiter = { keys, resolve })));
    return awaitEntry(keys.coreForSharedReads, read, keys.limits).finally(() => state.waiters.delete(waiter));
  }

  /** Like `entry`, but returns null if the read may have followed a later call that replaces or deletes the value. */
  async entryUnlessReplaced(keys: PrefixedKeys, name: string): Read {
    const read = this.entry(keys, name);
    const state = this.#states.get(name);
    const replacements = state?.replacements;
    const entry = await read;
    return state?.replacements === replacements ? entry : null;
  }

  /** Announces a write that a waiting read may see, such as a renewal. */
  beforeUpdate(name: string): void {
    const state = this.#states.get(name);
    if (state !== undefined) state.blocksWrite = true;
  }

  /** Announces an increment. It does not overtake a read that the program has called just before it. */
  beforeIncrement(name: string): void {
    if (this.#states.get(name)?.hasNewWaiter === true) {
      this.beforeReplace(name);
    } else {
      this.beforeUpdate(name);
    }
  }

  /** Announces a write of the value. It overtakes no earlier read. */
  beforeReplace(name: string): void {
    const state = this.#states.get(name);
    if (state === undefined) return;
    this.#sendForWaiters(name, state);
    state.replacements++;
    state.blocksWrite = true;
  }

  #stateOf(name: string): State {
    return getOrMake(this.#states, name, () => ({
      inFlight: 0,
      blocksWrite: false,
      replacements: 0,
      hasNewWaiter: false,
      waiters: new Set<Waiter>(),
    }));
  }

  #sendForWaiters(name: string, state: State): void {
    const [first] = state.waiters;
    if (first !== undefined) void this.#send(first.keys, name, state);
  }

  /** Sends a read, which also answers all waiters. Its timeout starts now, so it ends no sooner than theirs. */
  #send(keys: PrefixedKeys, name: string, state: State): Read {
    const read = keys.entry(name);
    const end = (): void => {
      if (--state.inFlight === 0) this.#sendForWaiters(name, state);
      if (state.inFlight === 0) this.#states.delete(name);
    };
    state.inFlight++;
    state.blocksWrite = false;
    for (const { resolve } of state.waiters) resolve(read);
    state.waiters.clear();
    read.then(end, end);
    return read;
  }
}
