// The functions that the package exports for use with a Clerk. `countKeys` is in keys.ts.

import type { DeleteBounds, IncrementOnCommitOptions } from "../../../../kvraft/internal.js";
import { edge, HOUR_MS, outcomeOf, type Method, type Methods } from "./method.js";

const STOCK = "counters/stock";

/** Begins with a stock of 1, and makes one transaction for each amount. */
function increments(amounts: readonly (number | undefined)[], options?: IncrementOnCommitOptions): Method {
  return edge(async ({ clerk, load }, { key, value }) => {
    await clerk.put(STOCK, "1");
    const seen: unknown[] = [];
    for (const by of amounts) {
      const order = clerk.transaction((tx) => {
        load("kvraft").incrementOnCommit(tx, STOCK, by, options);
        tx.put(key, `${value} ${by}`);
      });
      seen.push(await outcomeOf(order), await clerk.entry(STOCK), await clerk.entry(key));
    }
    return seen;
  });
}

/** Deletes among three keys, and shows what the transaction and a later list see. */
function rangeDelete(bounds?: DeleteBounds): Method {
  return edge(async ({ clerk, load }, { value }) => {
    for (const name of ["a", "b", "c"]) await clerk.put(`range/${name}`, value);
    const inside = await clerk.transaction((tx) => {
      tx.put("range/b/earlier", value);
      load("kvraft").deleteRangeOnCommit(tx, "range/", bounds);
      tx.put("range/b/later", value);
      return tx.list("range/");
    });
    return [inside, await clerk.list("range/")];
  });
}

export const FUNCTION_METHODS: Methods = {
  "kvraft.incrementOnCommit": increments([undefined, -5, 0, Number.MAX_SAFE_INTEGER, 4]),
  "kvraft.incrementOnCommit down to atLeast": increments([-2, -1, -1, 0], { atLeast: 0 }),
  "kvraft.incrementOnCommit up to atMost": increments([2, 1, 1, 0], { atMost: 2 }),
  "kvraft.incrementOnCommit between equal bounds": increments([-1, 0, 1], { atLeast: 1, atMost: 1 }),
  "kvraft.incrementOnCommit of any value, and of a new key": edge(async ({ clerk, load }, { key }) => {
    await clerk.delete(STOCK);
    const sumSoFar = clerk.transaction((tx) => {
      for (const each of [key, STOCK]) load("kvraft").incrementOnCommit(tx, each, 2, { ttlMs: HOUR_MS });
      return tx.get(key);
    });
    return [await outcomeOf(sumSoFar), await clerk.entry(key), await clerk.entry(STOCK)];
  }),
  "kvraft.deleteRangeOnCommit": rangeDelete(),
  "kvraft.deleteRangeOnCommit between two keys": rangeDelete({ after: "range/a", before: "range/c" }),
  "kvraft.listOptions": edge(({ clerk, load }, { key }) =>
    clerk.list("", load("kvraft").listOptions({ from: key, after: undefined, limit: 2 })),
  ),
  "kvraft.parseJSON": edge(async ({ clerk, load }, { key, value }) => {
    const sources = [await clerk.entry(key), value, "", null];
    return await Promise.all(
      sources.map((source) => outcomeOf(Promise.resolve(source).then(load("kvraft").parseJSON))),
    );
  }),
};
