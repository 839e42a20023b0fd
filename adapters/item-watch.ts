// Implements `watch` for the unstorage driver (unstorage.ts): it reports each change of the driver's items. unstorage
// starts it once for all its listeners, and never again, even if it fails. So it outlasts outages, compactions and the
// errors of listeners, and reports failures as warnings.

import type { Clerk } from "../kvraft/internal.js";
import { emitWarning, KeyMap } from "../runtime/index.js";
import { hasCode, isOutage } from "./error-codes.js";
import type { PrefixedKeys } from "./prefixed-keys.js";

/** Receives each change of an item. */
export type ItemListener = (event: "update" | "remove", key: string) => unknown;

const RETRY_MS = 500;

export class ItemWatch {
  readonly #keys: PrefixedKeys;
  readonly #listener: ItemListener;
  readonly #onEnd: () => void;
  readonly #stopped = new AbortController();
  /** The revision that last modified each item, as far as the listener knows. */
  #modified = new KeyMap<number>();
  #isInOutage = false;

  constructor(keys: PrefixedKeys, listener: ItemListener, onEnd: () => void) {
    this.#keys = keys;
    this.#listener = listener;
    this.#onEnd = onEnd;
  }

  /** Resolves once no change can be missed, or once an outage has prevented that. Any other error rejects. */
  async start(): Promise<void> {
    let revision: number | undefined;
    try {
      revision = await this.#keys.use((clerk) => this.#list(clerk));
    } catch (error) {
      if (!isOutage(error)) {
        this.stop();
        throw error;
      }
      this.#warnOfOutage(error);
    }
    this.#run(revision)
      .catch((error: unknown) => this.#warn("has ended", error))
      .finally(this.#onEnd);
  }

  stop(): void {
    this.#stopped.abort();
    this.#onEnd();
  }

  /** Reports the changes after `revision`. Without one, it first catches up. */
  async #run(revision: number | undefined): Promise<void> {
    while (!this.#stopped.signal.aborted) {
      try {
        return await this.#keys.use(async (clerk) => this.#follow(clerk, revision ?? (await this.#catchUp(clerk))));
      } catch (error) {
        revision = undefined;
        if (hasCode(error, "COMPACTED")) continue;
        if (!isOutage(error)) throw error;
        this.#warnOfOutage(error);
        await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
      }
    }
  }

  /** Lists the items into `#modified`. Returns a revision up to which the list includes all changes. */
  async #list(clerk: Clerk): Promise<number> {
    const keys = this.#keys;
    const { revision } = await clerk.list(keys.prefix, { ...keys.limits, limit: 1, keysOnly: true });
    const modified = new KeyMap<number>();
    for await (const [name, entry] of keys.scan({ keysOnly: true })) modified.set(name, entry.modified);
    this.#modified = modified;
    this.#isInOutage = false;
    return revision;
  }

  /**
   * Reports the net effect of the changes that were missed. After an outage at the start, every item may have changed.
   */
  async #catchUp(clerk: Clerk): Promise<number> {
    const before = this.#modified;
    const revision = await this.#list(clerk);
    const now = this.#modified;
    for (const name of before.keys()) if (!now.has(name)) void this.#report("remove", name);
    for (const name of now.keys()) if (now.get(name) !== before.get(name)) void this.#report("update", name);
    return revision;
  }

  async #follow(clerk: Clerk, revision: number): Promise<void> {
    const { signal } = this.#stopped;
    for await (const { changes } of clerk.watch(this.#keys.prefix, { from: revision + 1, signal })) {
      for (const change of changes) {
        const name = this.#keys.nameOf(change.key);
        if (name === null) continue;
        if (change.type === "put") {
          this.#modified.set(name, change.entry.modified);
        } else {
          this.#modified.delete(name);
        }
        void this.#report(change.type === "put" ? "update" : "remove", name);
      }
    }
  }

  async #report(event: "update" | "remove", name: string): Promise<void> {
    try {
      if (!this.#stopped.signal.aborted) await this.#listener(event, name);
    } catch (error) {
      emitWarning(`a listener of unstorage on ${this.#keys.prefix} has failed: ${String(error)}`);
    }
  }

  #warnOfOutage(error: unknown): void {
    if (!this.#isInOutage) this.#warn("waits for the store", error);
    this.#isInOutage = true;
  }

  #warn(what: string, error: unknown): void {
    if (!this.#stopped.signal.aborted) {
      emitWarning(`the watch of unstorage on ${this.#keys.prefix} ${what}: ${String(error)}`);
    }
  }
}
