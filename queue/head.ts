// The dispatcher's copy of the first keys of a lane. It is read a page at a time, and a watch keeps it current.
//
// Invariant: it has every unclaimed task up to its *horizon*, in order. It ignores the changes beyond that key, so its
// memory does not depend on the backlog.

import type { Clerk } from "../kvraft/internal.js";
import { lowerBound, type CallOptions } from "../runtime/index.js";
import { isTask, timeOf } from "./layout.js";

const PAGE_SIZE = 1000;

export class Head {
  readonly #prefix: string;
  readonly #isClaimed: (key: string) => boolean;
  readonly #keys: string[] = [];
  /** It is null while the head has the whole lane. */
  #horizon: string | null;

  constructor(prefix: string, isClaimed: (key: string) => boolean) {
    this.#prefix = prefix;
    this.#isClaimed = isClaimed;
    this.#horizon = prefix;
  }

  /** The time of the first task, or Infinity if the head is empty. */
  get firstTimeMs(): number {
    const [first] = this.#keys;
    return first === undefined ? Infinity : timeOf(this.#prefix, first);
  }

  get needsPage(): boolean {
    return this.#keys.length === 0 && this.#horizon !== null;
  }

  /** The watch's changes must wait until this has resolved, because they may be newer than the page. */
  async readPage(kv: Clerk, call: CallOptions): Promise<void> {
    const range = { after: this.#horizon as string, limit: PAGE_SIZE, keysOnly: true };
    const { entries, more } = await kv.list(this.#prefix, { ...range, ...call });
    for (const { key } of entries) if (this.#isAvailable(key)) this.#keys.push(key);
    this.#horizon = more ? (entries.at(-1)?.key as string) : null;
  }

  onPut(key: string): void {
    if ((this.#horizon !== null && key > this.#horizon) || !this.#isAvailable(key)) return;
    const at = lowerBound(this.#keys, key);
    // A page may have brought the key before the watch did.
    if (this.#keys[at] === key) return;
    this.#keys.splice(at, 0, key);

    if (this.#keys.length < 2 * PAGE_SIZE) return;
    this.#keys.length = PAGE_SIZE;
    this.#horizon = this.#keys.at(-1) as string;
  }

  onDelete(key: string): void {
    const at = lowerBound(this.#keys, key);
    if (this.#keys[at] === key) this.#keys.splice(at, 1);
  }

  /** Removes and returns the first task. The head must not be empty. */
  take(): string {
    return this.#keys.shift() as string;
  }

  #isAvailable(key: string): boolean {
    return isTask(this.#prefix, key) && !this.#isClaimed(key);
  }
}
