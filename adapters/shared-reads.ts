// Read coalescing for a popular key.
//
// A Clerk's `entry` waits for its earlier writes of the key, and holds up its later ones. If reads and writes alternate,
// each pair therefore costs a sync. So once a write waits behind a read, further reads wait here and share the next one.
// No caller joins a read that has begun, because that could miss another process's write, such as a logout.

import type { Entry } from "../kvraft/internal.js";
import { getOrMake } from "../runtime/index.js";
import type { PrefixedKeys } from "./prefixed-keys.js";

type Read = Promise<Entry | null>;

/** The reads of one name. The state exists only while one is in flight. */
interface State {
  inFlight: number;
  /** Whether a write has followed the newest read in flight. */
  blocksWrite: boolean;
  /** The number of writes that have replaced or deleted the value. */
  replacements: number;
  /** Whether a caller has begun to wait during the current synchronous run of the program. */
  hasNewWaiter: boolean;
  readonly waiters: ((read: Read) => void)[];
}

export class SharedReads {
  readonly #keys: Pick<PrefixedKeys, "entry">;
  readonly #states = new Map<string, State>();

  constructor(keys: Pick<PrefixedKeys, "entry">) {
    this.#keys = keys;
  }

  /** Returns the entry as it was at some moment during this call. Other callers may get the same object. */
  entry(name: string): Read {
    const state = this.#stateOf(name);
    if (!state.blocksWrite) return this.#send(name, state);
    if (!state.hasNewWaiter) void Promise.resolve().then(() => (state.hasNewWaiter = false));
    state.hasNewWaiter = true;
    return new Promise((resolve) => state.waiters.push(resolve));
  }

  /** Like `entry`, but returns null if the adapter replaces or deletes the value during the call. */
  async entryUnlessReplaced(name: string): Read {
    const state = this.#stateOf(name);
    const { replacements } = state;
    const entry = await this.entry(name);
    return state.replacements === replacements ? entry : null;
  }

  /** Announces a write that a waiting read may see, such as a renewal. */
  beforeUpdate(name: string): void {
    const state = this.#states.get(name);
    if (state !== undefined) state.blocksWrite = true;
  }

  /** Announces a write of the value. It does not overtake a read that the program has called just before it. */
  beforeReplace(name: string): void {
    const state = this.#states.get(name);
    if (state === undefined) return;
    if (state.hasNewWaiter && state.waiters.length > 0) void this.#send(name, state);
    state.replacements++;
    state.blocksWrite = true;
  }

  #stateOf(name: string): State {
    return getOrMake(this.#states, name, () => ({
      inFlight: 0,
      blocksWrite: false,
      replacements: 0,
      hasNewWaiter: false,
      waiters: [],
    }));
  }

  #send(name: string, state: State): Read {
    const read = this.#keys.entry(name);
    const share = (): void => state.waiters.splice(0).forEach((resolve) => resolve(read));
    const end = (hasFailed: boolean): void => {
      if (--state.inFlight > 0) return;
      // In an outage, another read would make the waiters exceed their timeout.
      if (hasFailed) share();
      if (state.waiters.length > 0) void this.#send(name, state);
      else this.#states.delete(name);
    };
    state.inFlight++;
    state.blocksWrite = false;
    share();
    read.then(
      () => end(false),
      () => end(true),
    );
    return read;
  }
}
