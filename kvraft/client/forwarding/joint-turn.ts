/** The queue of one key's calls, which can go on once its oldest call has had its turn. */
export interface KeyQueue {
  advance(): void;
}

/**
 * The turn of a call on several keys, such as a `compare`. It comes once the call is the oldest on each key. Until then
 * it holds up all of them, or a later put of one key would resolve first while a read of another is slow.
 */
export class JointTurn {
  readonly #keys: number;
  readonly #arrived = new Set<KeyQueue>();
  readonly #woken: KeyQueue[];

  /** All turns of one Clerk share the list `woken`. */
  constructor(keys: number, woken: KeyQueue[]) {
    this.#keys = keys;
    this.#woken = woken;
  }

  /** Notes that the call is the oldest in `queue`, and returns whether its turn has come. */
  arrive(queue: KeyQueue): boolean {
    if (this.#arrived.size === this.#keys) return true;
    if (this.#arrived.add(queue).size < this.#keys) return false;
    // One turn can bring on the next. Only the first runs the list, so a long chain of them cannot overflow the stack.
    const isFirst = this.#woken.length === 0;
    this.#woken.push(...this.#arrived);
    if (isFirst) {
      for (const each of this.#woken) each.advance();
      this.#woken.length = 0;
    }
    return true;
  }
}
