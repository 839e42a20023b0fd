// The queue of one batcher (batcher.ts), and the rules for how many of its calls go into the next request.
// Several clients may share a batcher. A call's `owner` is its client, and its `carrier` is the batcher that sends it.

import { Queue, valuesIn } from "../../runtime/index.js";
import type { BatcherOptions, BatcherView } from "./batcher-options.js";
import { bytesOf, type Call } from "./call.js";
import { LARGE_BYTES, SHARED_BYTES, type Request } from "./request.js";
import { BASE_REQUEST_BYTES } from "./send-window.js";
import { MAX_COMMANDS } from "../entries.js";

/**
 * A node limits the values (numbers, strings, arrays and so on) in a message; see transport/limits/values.ts. The calls
 * of a request may have this many, which is well below that limit.
 */
const MAX_VALUES = 65_000;

/** The calls that are not part of a request yet, oldest first. */
export class Backlog {
  readonly #batcher: BatcherView;
  readonly #options: BatcherOptions;
  readonly #calls = new Queue<Call>();
  #bytes = 0;
  /** Whether commands of several clients overflow one request, so that some should move to other batchers. */
  #needsRebalancing = false;

  constructor(batcher: BatcherView, options: BatcherOptions) {
    this.#batcher = batcher;
    this.#options = options;
  }

  get length(): number {
    return this.#calls.length;
  }

  get first(): Call | undefined {
    return this.#calls.at(0);
  }

  get calls(): Iterable<Call> {
    return this.#calls;
  }

  /** Whether the calls fill a request that several clients share. */
  get isFull(): boolean {
    return this.#bytes >= SHARED_BYTES;
  }

  /** Whether the next request is as large as it can get, so that there is no point in waiting for more calls. */
  get hasFullRequest(): boolean {
    return this.#bytes >= this.#maxRequestBytes || this.length >= MAX_COMMANDS;
  }

  /**
   * The size limit of the next request. For commands it grows with the speed of the link (send-window.ts). For queries
   * it is fixed, because a query is small and the size of its result is unknown.
   */
  get #maxRequestBytes(): number {
    const { maxBytes, window } = this.#options;
    return Math.min(maxBytes, this.#batcher.kind === "command" ? window.requestBytes : BASE_REQUEST_BYTES);
  }

  push(call: Call): void {
    if (this.isFull && call.isCommand && call.owner !== this.first?.owner) this.#needsRebalancing = true;
    this.#calls.push(call);
    this.#bytes += call.bytes;
  }

  clear(): void {
    this.#calls.clear();
    this.#bytes = 0;
  }

  /** If the backlog is crowded, lets `spread` move calls to other batchers. */
  #rebalance(): void {
    if (!this.#needsRebalancing) return;
    this.#needsRebalancing = false;

    // `spread` adds each call that it moves to its new batcher, and updates the call's `carrier`.
    const queued = [...this.#calls];
    this.#options.spread(queued);

    this.#calls.clear();
    for (const call of queued) if (call.carrier === this.#batcher) this.#calls.push(call);
    this.#bytes = bytesOf([...this.#calls]);
  }

  /** Removes the calls of the next request, up to the first call that `mustWait`. A single call may have any size. */
  takeRequest(mustWait?: (call: Call) => boolean): Request {
    this.#rebalance();

    const maxBytes = this.#maxRequestBytes;
    const calls: Call[] = [];
    const firstOwner = this.first?.owner;
    let isShared = false;
    let hasLargeCall = false;
    let bytes = 0;
    let values: number | undefined;

    for (let call = this.first; call !== undefined; call = this.first) {
      if (mustWait?.(call) === true) break;

      // The pool adds calls to a batcher until it `isFull`. Cut a shared request at the same size, or a call that was
      // accepted for this request would wait for the next one.
      isShared ||= call.owner !== firstOwner;
      if (isShared && bytes >= SHARED_BYTES) break;

      // The other limits never turn away the first call. A large call gets a request of its own: it joins no other
      // calls, and `hasLargeCall` stays true, so that no other call joins it.
      hasLargeCall ||= call.bytes >= LARGE_BYTES;
      if (calls.length > 0) {
        const bytesWithCall = bytes + call.bytes;
        if (hasLargeCall || calls.length === MAX_COMMANDS || bytesWithCall > maxBytes) break;

        // Counting values is costly, so it begins only when the request outgrows its base size.
        if (bytesWithCall > BASE_REQUEST_BYTES) {
          values ??= valuesInCalls(calls);
          values += valuesIn(call.what, MAX_VALUES);
          if (values > MAX_VALUES) break;
        }
      }

      bytes += call.bytes;
      calls.push(call);
      this.#calls.shift();
    }
    this.#bytes -= bytes;

    // Cancelled calls are not sent and get no sequence number.
    const pending = calls.some((call) => call.isOver) ? calls.filter((call) => !call.isOver) : calls;
    return { calls: pending, firstSeq: 0 };
  }
}

function valuesInCalls(calls: readonly Call[]): number {
  const payloads = calls.map(({ what }) => what);
  return valuesIn(payloads, MAX_VALUES);
}
