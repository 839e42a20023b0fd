// A client of a key/value group for many independent callers, as etcd's API has them.
//
// A `Client` keeps its commands in order, so it has one request in flight at a time. These callers need no order. Each
// command therefore borrows a client of its own, and all of those share one pool of batchers, as the clerks of a
// process do. A batcher combines the calls of several clients into one request.

import { KV_SERVICE, sizeOf, type StoreClient } from "../../kvraft/internal.js";
import type { Query, QueryResult, WriteOp, WriteResult } from "../../kvraft/internal.js";
import type { ClientEnd } from "../../labrpc/internal.js";
import { closeOptionsOf, withDeadline, type CallOptions, type Clock } from "../../runtime/index.js";
import { BatcherPool, Client, type ClientOptions, type ServiceCallOptions } from "../../service/internal.js";

/**
 * With one batcher, all calls that arrive during a round trip share the next request. More batchers cost more CPU time.
 */
const BATCHERS = 1;
/**
 * The number of batchers on a slow disk or a long link, where waiting for a round trip costs more than further requests
 * do. Each batcher needs a session, so the pool keeps to `BATCHERS` if the leader runs out of sessions.
 */
const SLOW_WRITE_BATCHERS = 32;
/**
 * If more than `SLOW_WRITE_BATCHERS` commands are pending, large batches are faster. The pool then keeps to `BATCHERS`
 * for this long.
 */
const HEAVY_LOAD_MS = 1000;
const MAX_IDLE_CLIENTS = 1024;
/**
 * Commands of at least this size queue in a few clients. That bounds the bytes on the connection to the leader behind
 * which a keep-alive or a small command may have to wait.
 */
const LARGE_BYTES = 32 << 10;
const LARGE_CLIENTS = 4;

/**
 * Commands are not copied, so a caller must not change one after submitting it. Concurrent commands apply in any order.
 */
export class PooledClient extends Client<WriteOp, WriteResult, Query, QueryResult> {
  readonly #clock: Clock;
  readonly #pool: BatcherPool;
  readonly #make: () => StoreClient;
  readonly #idle: StoreClient[] = [];
  readonly #large: readonly StoreClient[];
  #roundRobin = 0;
  #borrowed = 0;
  #heavyUntil = -Infinity;

  constructor(servers: readonly ClientEnd[], common: Pick<ClientOptions, "runtime" | "maxBytes" | "onWaiting">) {
    const options = { ...common, name: KV_SERVICE, servers, sizeOf };
    const slowWriteBatchers = (): number => (this.#clock.now() < this.#heavyUntil ? BATCHERS : SLOW_WRITE_BATCHERS);
    const pool = new BatcherPool(options, BATCHERS, slowWriteBatchers);
    super(options, { pool });
    this.#clock = common.runtime.clock;
    this.#pool = pool;
    this.#make = () => new Client(options, { pool });
    this.#large = Array.from({ length: LARGE_CLIENTS }, this.#make);
  }

  override submit(command: WriteOp, options?: ServiceCallOptions): Promise<WriteResult> {
    return this.track(async () => {
      if (sizeOf(command) >= LARGE_BYTES) {
        return (this.#large[this.#roundRobin++ % LARGE_CLIENTS] as StoreClient).submit(command, options);
      }
      const client = this.#idle.pop() ?? this.#make();
      if (++this.#borrowed > SLOW_WRITE_BATCHERS) this.#heavyUntil = this.#clock.now() + HEAVY_LOAD_MS;
      try {
        return await client.submit(command, options);
      } finally {
        this.#borrowed--;
        if (this.#idle.length < MAX_IDLE_CLIENTS) this.#idle.push(client);
      }
    });
  }

  /** Waits for the pending calls, and then ends the pool's sessions. */
  override close(options?: CallOptions): Promise<void> {
    const closed = super.close().then(() => this.#pool.close());
    return withDeadline(this.#clock, "close", closeOptionsOf(options), closed);
  }
}
