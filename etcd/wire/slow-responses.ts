// Bounds the memory that slow clients of the etcd port can pin, by choosing the responses that the listener resets.
//
// A large response refers to the store's keys and values until it has been sent, and so keeps alive those that are
// replaced meanwhile. One response keeps at most one copy of the store, but slow readers that began at different times
// could each keep their own.
//
// Until its client has read it, a range takes 12 bytes per key. A response counts as slow once the store has
// overwritten data worth a sixteenth of the heap since it began. If several are slow, the node resets the older ones. A
// node reads four large ranges at a time, while calls on single keys overtake them.

/** The large responses that are being sent. */
export class SlowResponses<Response> {
  readonly #replacedBytes: () => number;
  readonly #allowance: number;
  /** The value of `replacedBytes` when each response began, oldest first. */
  readonly #responses = new Map<Response, number>();

  /** `replacedBytes` returns the bytes that the store has overwritten or deleted so far. */
  constructor(replacedBytes: () => number, allowance: number) {
    this.#replacedBytes = replacedBytes;
    this.#allowance = allowance;
  }

  add(response: Response): void {
    this.#responses.set(response, this.#replacedBytes());
  }

  delete(response: Response): void {
    this.#responses.delete(response);
  }

  /**
   * Returns the responses that must end, so that the others keep at most one copy of the store and twice the allowance.
   * A response is slow if more than `allowance` bytes were replaced since it began. The newest slow response stays, and
   * so do those that began at most one allowance before it.
   */
  excess(): Response[] {
    const now = this.#replacedBytes();
    const responses = [...this.#responses];
    const [, newestOld = -Infinity] = responses.findLast(([, began]) => now - began > this.#allowance) ?? [];
    return responses.filter(([, began]) => newestOld - began > this.#allowance).map(([response]) => response);
  }
}
