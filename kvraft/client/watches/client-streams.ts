import { getOrMake, type Runtime } from "../../../runtime/index.js";
import type { Client } from "../../../service/internal.js";
import { ClientStream } from "./client-stream.js";
import type { StreamQuery } from "../../stream-protocol.js";

/** A client's watch streams: one, or in a sharded store one per shard, because each shard counts its own revisions. */
export class ClientStreams {
  /** The stream of a store without shards. */
  readonly plain: ClientStream;
  /**
   * The bytes of changes that all watches together have buffered. Each watch (watch.ts) updates this total, and buffers
   * less while it is high.
   */
  unreadBytes = 0;
  readonly #client: Client<never, unknown, StreamQuery>;
  readonly #runtime: Runtime;
  readonly #byShard = new Map<number, ClientStream>();

  constructor(client: Client<never, unknown, StreamQuery>, runtime: Runtime) {
    this.#client = client;
    this.#runtime = runtime;
    this.plain = new ClientStream(client, runtime);
  }

  /** Returns the stream that carries the changes under a prefix. */
  of(prefix: string): ClientStream {
    const shard = this.#client.router?.shardOf(prefix);
    if (shard === undefined) return this.plain;
    return getOrMake(this.#byShard, shard, () => new ClientStream(this.#client, this.#runtime, shard));
  }
}
