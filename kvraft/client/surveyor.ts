// Pages through the sizes of a store's keys and through its leases (the queries of kvraft/survey.ts), and revokes a
// lease. It serves the command line's `usage` and `leases`, whose names it uses in error messages. It visits the shards
// one after another.

import { type CallOptions } from "../../runtime/index.js";
import { OpKind, QueryKind, type Query, type WriteOp } from "../commands.js";
import type { Int64 } from "../etcd-commands.js";
import { FIRST_EMPTY_LEASE, FIRST_KEY, type SharedLeaseRow, type SizeRow, type SurveyPage } from "../survey.js";
import { requestOptionsOf, type StoreClient } from "./calls.js";

export class Surveyor {
  readonly #client: StoreClient;
  readonly #limits: CallOptions;

  /** `limits` apply to each page. */
  constructor(client: StoreClient, limits: CallOptions) {
    this.#client = client;
    this.#limits = limits;
  }

  /** Yields the sizes of the keys with a prefix, in pages. */
  sizes(prefix: string): AsyncIterable<readonly SizeRow[]> {
    return this.#pages("usage", FIRST_KEY, (cursor) => [QueryKind.sizes, prefix, cursor as string]);
  }

  /** Yields the leases that hold a key with the prefix, in pages. A *shared* lease is not just one key's TTL. */
  leases(prefix: string): AsyncIterable<readonly SharedLeaseRow[]> {
    return this.#pages("leases", FIRST_KEY, (cursor) => [QueryKind.leases, prefix, cursor]);
  }

  /**
   * Yields the caller's leases without keys, in pages. The query needs a prefix for its permission check, so pass as
   * `readable` any prefix that the caller may read. With "", the caller gets the empty leases of all users.
   */
  emptyLeases(readable: string): AsyncIterable<readonly SharedLeaseRow[]> {
    // The query is the same as in `leases`. A number as its cursor, instead of a key, selects the empty leases.
    return this.#pages("leases", FIRST_EMPTY_LEASE, (cursor) => [QueryKind.leases, readable, cursor]);
  }

  /** Revokes a lease in whichever shard has it, and returns whether there was one. */
  async revoke(id: Int64): Promise<boolean> {
    // A Clerk's lease ids are positive safe integers. etcd's clients may choose others, which need etcd's command.
    const op: WriteOp = typeof id === "number" && id > 0 ? [OpKind.revoke, id] : [OpKind.etcdRevoke, id];
    for (const shard of this.#shards()) {
      const call = requestOptionsOf("leases revoke", this.#limits, /* key: */ undefined, /* span: */ undefined, shard);
      if ((await this.#client.query([QueryKind.leaseTtl, id], call)) === null) continue;
      const result = await this.#client.submit(op, call);
      return typeof result === "number" && result > 0;
    }
    return false;
  }

  async *#pages<Row>(
    name: string,
    first: string | number,
    queryOf: (cursor: string | number) => Query,
  ): AsyncGenerator<readonly Row[]> {
    for (const shard of this.#shards()) {
      for (let cursor: string | number | null = first; cursor !== null;) {
        const call = requestOptionsOf(name, this.#limits, /* key: */ undefined, /* span: */ undefined, shard);
        const [next, rows] = (await this.#client.query(queryOf(cursor), call)) as unknown as SurveyPage<Row>;
        yield rows;
        cursor = next;
      }
    }
  }

  /**
   * A plain store counts as shard 0. The number of shards is read again after each shard, because the client learns it
   * only with its first call.
   */
  *#shards(): Generator<number> {
    for (let shard = 0; shard < (this.#client.router?.shardCount ?? 1); shard++) yield shard;
  }
}
