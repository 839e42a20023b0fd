// A Clerk gives callers their results in the order of their calls on each key (answerer.ts). A call's *turn* is the
// moment at which its caller gets the result.

/** The queue of one key's calls, which can go on once its oldest call has had its turn. */
export interface KeyQueue {
  advance(): void;
}

/**
 * The turn of a call on several keys, such as a `compare`. It comes once the call is the oldest on each key, and until
 * then the call holds up the queues of all those keys. Suppose that a compare of a and b waits for a slow read of a. A
 * later put of b must wait too, or it would resolve before the compare.
 */
export class JointTurn {
  readonly #queueCount: number;
  readonly #arrived = new Set<KeyQueue>();
  readonly #woken: KeyQueue[];

  /** `woken` is a work list of the queues that may advance. All joint turns of one Clerk share it: see `arrive`. */
  constructor(queueCount: number, woken: KeyQueue[]) {
    this.#queueCount = queueCount;
    this.#woken = woken;
  }

  /** Notes that the call is the oldest in `queue`, and returns whether its turn has come. */
  arrive(queue: KeyQueue): boolean {
    // When the turn comes, the loop below advances each queue, which then asks again.
    if (this.#arrived.size === this.#queueCount) return true;

    this.#arrived.add(queue);
    if (this.#arrived.size < this.#queueCount) return false;

    // All queues may now advance. That can complete another joint turn, and so call this method again. To keep a long
    // chain of turns from overflowing the stack, a nested call only appends to the list, and the outermost call's loop
    // visits the new entries too.
    const isOutermost = this.#woken.length === 0;
    this.#woken.push(...this.#arrived);
    if (isOutermost) {
      for (const each of this.#woken) each.advance();
      this.#woken.length = 0;
    }
    return true;
  }
}
