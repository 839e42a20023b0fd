// The queue of one watch stream's requests (create, cancel and progress). A request waits here until the replica has
// applied every write that the node had answered when the request arrived, so that a client's new watch or progress
// response is never older than its own writes.

import { Queue } from "../../runtime/index.js";
import type { WatchRequest } from "../messages.js";
import type { Replica } from "../replica.js";
import type { CallMemory, Outbound } from "../rpc.js";

const REQUEST_BYTES = 256;
/**
 * The client is paused when its waiting requests reach this size or fill its user's share, and resumed when all have
 * been handled.
 */
const MAX_WAITING_BYTES = 64 << 10;

export interface InboxListener {
  onReady(): void;
  onError(error: Error): void;
}

export class Inbox {
  readonly #replica: Replica;
  readonly #memory: CallMemory;
  readonly #out: Pick<Outbound<never>, "pause" | "resume">;
  readonly #listener: InboxListener;
  readonly #requests = new Queue<WatchRequest>();
  /** The number of requests at the front of the queue that the replica has caught up for. */
  #ready = 0;
  #bytes = 0;
  #isWaiting = false;
  #isPaused = false;
  #isClosed = false;

  constructor(replica: Replica, memory: CallMemory, out: Outbound<never>, listener: InboxListener) {
    this.#replica = replica;
    this.#memory = memory;
    this.#out = out;
    this.#listener = listener;
  }

  get isReady(): boolean {
    return this.#ready > 0;
  }

  push(request: WatchRequest): void {
    if (this.#isClosed) return;
    this.#requests.push(request);
    this.#wait();
    const hasRoom = this.#charge(requestBytesOf(request));
    if (this.#isPaused || (hasRoom && this.#bytes < MAX_WAITING_BYTES)) return;
    this.#isPaused = true;
    this.#out.pause();
  }

  /** Removes the oldest request. `isReady` must be true. */
  shift(): WatchRequest {
    const request = this.#requests.shift() as WatchRequest;
    this.#ready--;
    this.#charge(-requestBytesOf(request));
    return request;
  }

  /** Lets a paused client go on, if all of its requests have been handled. */
  resumeIfEmpty(): void {
    if (!this.#isPaused || this.#requests.length > 0 || this.#isClosed) return;
    this.#isPaused = false;
    this.#out.resume();
  }

  close(): void {
    this.#isClosed = true;
    this.#requests.clear();
    this.#ready = 0;
    this.#charge(-this.#bytes);
  }

  /** All requests that have arrived share one wait. */
  #wait(): void {
    const count = this.#requests.length - this.#ready;
    if (this.#isWaiting || count === 0) return;
    this.#isWaiting = true;
    this.#replica.catchUp().then(
      () => {
        if (this.#isClosed) return;
        this.#isWaiting = false;
        this.#ready += count;
        this.#wait();
        this.#listener.onReady();
      },
      (error: Error) => this.#listener.onError(error),
    );
  }

  /** Returns whether there is room for more. */
  #charge(bytes: number): boolean {
    this.#bytes += bytes;
    return this.#memory.changeBacklog(bytes);
  }
}

function requestBytesOf({ createRequest: create }: WatchRequest): number {
  return REQUEST_BYTES + (create === null ? 0 : create.key.length + create.rangeEnd.length + 8 * create.filters.length);
}
