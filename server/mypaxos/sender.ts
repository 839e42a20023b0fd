// The send buffer of a `PaxosClient` (client.ts), which has one for each group.

import type { ClientEnd } from "../../labrpc/internal.js";
import { type Clock, type TimerHandle } from "../../runtime/index.js";
import { Client, type Call, type ClientOptions } from "../../service/internal.js";
import type { Command } from "./callback.js";

/** The encoding overhead of one item in a message. */
const ITEM_BYTES = 5;
/** A buffer is sent when it holds this many bytes. */
const MAX_BUFFER_BYTES = 64 << 10;

/** Returns the encoded size of a command. */
function sizeOf(command: Command): number {
  if (command instanceof Uint8Array) return command.length + ITEM_BYTES;
  return command.reduce((sum, { length }) => sum + length + ITEM_BYTES, 0);
}

/** The client of one group. It buffers items until the buffer is full or flushed. */
export class GroupSender extends Client<Command, unknown> {
  readonly #clock: Clock;
  readonly #flushIntervalMs: number;
  #bufferSize: number;
  readonly #buffer: Call[] = [];
  #bufferedBytes = 0;
  #flushTimer: TimerHandle | undefined;

  constructor(options: ClientOptions, bufferSize: number, flushIntervalMs: number) {
    super({ ...options, sizeOf });
    this.#clock = options.runtime.clock;
    this.#bufferSize = bufferSize;
    this.#flushIntervalMs = flushIntervalMs;
  }

  /** Replaces the list of nodes, which are tried in order. */
  set servers(ends: readonly ClientEnd[]) {
    this.pool.servers = ends;
  }

  set bufferSize(size: number) {
    this.#bufferSize = size;
    if (this.#buffer.length >= size) this.flush();
  }

  protected override begin(call: Call): void {
    this.#buffer.push(call);
    this.#bufferedBytes += call.bytes;
    // `what` is the call's command. An array is a batch from `submitAll`, which is sent at once.
    const isBatch = Array.isArray(call.what);
    if (isBatch || this.#buffer.length >= this.#bufferSize || this.#bufferedBytes >= MAX_BUFFER_BYTES) {
      this.flush();
    } else {
      this.#flushTimer ??= this.#clock.setTimeout(() => this.flush(), this.#flushIntervalMs);
    }
  }

  /** Fails every pending call. */
  abort(errorOf: (maybeApplied: boolean) => Error): void {
    this.flush();
    this.pool.abort(errorOf);
  }

  /** Sends the buffered items. */
  flush(): void {
    if (this.#flushTimer !== undefined) this.#clock.clearTimeout(this.#flushTimer);
    this.#flushTimer = undefined;
    this.#bufferedBytes = 0;
    for (const call of this.#buffer.splice(0)) super.begin(call);
  }
}
