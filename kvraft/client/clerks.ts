import { closeWithin, refusal, withDeadline, type CallOptions } from "../../runtime/index.js";
import type { ClientEnd } from "../../labrpc/index.js";
import { Client, ClosedError, DISPOSE_TIMEOUT_MS, BatcherPool, type ClientOptions } from "../../service/index.js";
import { KVClerk, type ClerkOptions } from "./clerk.js";
import { sizeOf } from "./arguments.js";
import { ClientStream } from "./client-stream.js";
import { VERSION_GATE } from "../commands.js";
import type { Clerk } from "./contract.js";
import { KV_SERVICE } from "../server/server.js";
import type { StreamQuery } from "../stream-protocol.js";

/** With fewer, calls wait for each other; with more, too few travel together. */
const LANES = 8;

/** Clients in one program. They share a few sessions: what many ask for at the same time travels, and is written, as one. */
export class Clerks implements AsyncDisposable {
  readonly #options: ClientOptions;
  readonly #lanes: BatcherPool;
  /** Carries the queries of the stream, which all clerks share. */
  readonly #streamClient: Client<never, unknown, StreamQuery>;
  readonly #stream: ClientStream;
  readonly #open = new Set<Clerk>();
  #closing: Promise<void> | undefined;

  constructor(servers: readonly ClientEnd[], options: ClerkOptions) {
    this.#options = { ...options, name: KV_SERVICE, servers, gate: VERSION_GATE };
    this.#lanes = new BatcherPool(this.#options, LANES);
    this.#streamClient = new Client({ ...this.#options, sizeOf }, this.#lanes);
    this.#stream = new ClientStream(this.#streamClient, options.runtime);
  }

  /** @throws ClosedError */
  make(): Clerk {
    if (this.#closing !== undefined) throw new ClosedError();
    const onClosed = (): void => void this.#open.delete(clerk);
    const clerk: Clerk = new KVClerk({ ...this.#options, onClosed }, this.#lanes, this.#stream);
    this.#open.add(clerk);
    return clerk;
  }

  /** Closes all clients, and then their sessions. */
  close(options: CallOptions = {}): Promise<void> {
    const refused = refusal("close", options);
    if (refused) return Promise.reject(refused);
    this.#closing ??= this.#end();
    return withDeadline(this.#options.runtime.clock, "close", options, this.#closing);
  }

  async #end(): Promise<void> {
    await Promise.all(Array.from(this.#open, (clerk) => clerk.close()));
    await this.#streamClient.close();
    await this.#lanes.close();
  }

  /** close(), giving up after a second: a session that was not ended makes room for others in time. */
  [Symbol.asyncDispose](): Promise<void> {
    return closeWithin(this, DISPOSE_TIMEOUT_MS);
  }
}
