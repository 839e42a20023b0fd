// Finds the first row of lists at earlier revisions, in slices that do not block the event loop.
//
// Such a list must skip the keys that were created after its revision, and any number of those may precede its first
// row. The server cannot reply before it has that row, because the client continues behind the last row of a page. So
// `StoreHost.prepare` calls `seek` once in each turn of the event loop until the list is ready. The host
// then runs the narrowed query that `restOf` returns.

import { SLICE_WORK, workDone } from "../../runtime/index.js";
import { QueryKind, type ListQuery, type Query } from "../commands.js";
import type { KvStore } from "../store/kv-store.js";
import { skipNewerKeys } from "../store/reads.js";

interface Progress {
  /** The query, narrowed to the keys that have not been skipped. */
  readonly rest: ListQuery;
  /** Whether `rest` reaches its first row within one slice. */
  readonly isReady: boolean;
}

export class ListSeeker {
  readonly #store: KvStore;
  readonly #progress = new WeakMap<ListQuery, Progress>();

  constructor(store: KvStore) {
    this.#store = store;
  }

  /** Does one slice of work on the lists among these queries, and returns whether all of them are ready. */
  seek(queries: readonly Query[]): boolean {
    const maxWork = workDone() + SLICE_WORK;
    for (const query of queries) {
      if (typeof query === "string" || query[0] !== QueryKind.list) continue;
      if (this.#progress.get(query)?.isReady) continue;
      if (workDone() >= maxWork) return false;

      const rest = this.restOf(query);
      // This is null if the first row is near, so that the query needs no more narrowing.
      const narrowed = skipNewerKeys(this.#store.view, rest);
      const isReady = narrowed === null;
      this.#progress.set(query, { rest: narrowed ?? rest, isReady });
      if (!isReady) return false;
    }
    return true;
  }

  /** Returns a query with the same result, which leaves out the keys that `seek` has skipped. */
  restOf(query: ListQuery): ListQuery {
    return this.#progress.get(query)?.rest ?? query;
  }
}
