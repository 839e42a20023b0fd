import type { Int64 } from "../etcd-commands.js";

const SHARDS = 256;

/**
 * A hash map by lease id. A V8 Map holds at most 2^24 keys, and rehashing a few million blocks the thread for a second,
 * so the ids are spread over many small maps.
 */
export class IdMap<T> {
  size = 0;
  readonly #shards: (Map<Int64, T> | undefined)[] = new Array(SHARDS).fill(undefined);

  get(id: Int64): T | undefined {
    return this.size === 0 ? undefined : this.#shards[shardOf(id)]?.get(id);
  }

  set(id: Int64, value: T): void {
    const shard = (this.#shards[shardOf(id)] ??= new Map());
    if (!shard.has(id)) this.size++;
    shard.set(id, value);
  }

  delete(id: Int64): void {
    if (this.#shards[shardOf(id)]?.delete(id) === true) this.size--;
  }
}

/** An id is a bigint only if it is too large for a number, so the same id never occurs in both types. */
function shardOf(id: Int64): number {
  return typeof id === "number" ? Math.abs(id % SHARDS) : Number(BigInt.asUintN(32, id)) % SHARDS;
}
