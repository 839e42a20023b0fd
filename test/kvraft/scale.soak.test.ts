// The cost of an event depends on what it touches, not on what else the store holds. These tests count steps and bytes.
import { expect, test } from "vitest";

import { KvStore, OpKind, QueryKind, type Query } from "../../kvraft/index.js";
import { Internal, SeededRandom } from "../../runtime/index.js";
import { changesOf, ModelStore } from "../../tools/sweep/invariants/model-store.js";
import { randomQuery, randomWrites } from "../harness/random-writes.js";
import { BY, byKey, sorted, watch } from "./scale.shared.js";

test.each([1, 2, 3])(
  "writes, old reads and watches agree with the reference model, however garbage is collected (seed %i)",
  async (seed) => {
    const random = new SeededRandom(seed);
    const store = new KvStore();
    const model = new ModelStore();
    store[Internal.hooks].onWork = () => {};
    for (let round = 1; round <= 900; round++) {
      const waiting = watch(store, "a/");
      const before = model.revision;
      for (const op of randomWrites(random))
        expect(store.apply(op, BY), JSON.stringify(op)).toEqual(model.apply(op, BY));
      const next = model.next("a/", before);
      if (next === undefined) store.watchers.releaseAll(0);
      else expect(sorted(await waiting)[0]).toEqual(revisionIn(next, "a/"));
      const query = randomQuery(random, model.revision, true) as Exclude<Query, string>;
      const answer = store.query(query);
      if (query[0] === QueryKind.changes && !(answer instanceof Promise)) {
        const [to] = answer as [number];
        const expected = model.revisions.slice(query[2] - 1, to - 1).map((one) => revisionIn(one, query[1]));
        expect(sorted(answer)).toEqual(expected.filter(({ length }) => length > 1));
      } else if (query[0] === QueryKind.list) {
        const [revision, rows] = answer as unknown as [number, unknown[]];
        expect(rows).toEqual(model.at(revision, query[1]).slice(0, query[4]).map(rowOf));
      }
      if (random.next() < 0.1) store.work();
      if (round % 300 === 0) await store.restore(Array.from(store.snapshot(), (chunk) => new Uint8Array(chunk)));
    }
    store.apply([OpKind.deleteRange, "", "", ""], BY);
    for (const [lease] of store.leases.all()) store.apply([OpKind.revoke, lease], BY);
    while (store.work());
    expect([store.bytes, store.leases.size]).toEqual([0, 0]);
  },
);

type ModelEntry = NonNullable<ReturnType<typeof changesOf>[0][1]>;
const rowOf = ({ key, value, version, created, modified }: ModelEntry) => [key, value, version, created, modified];
const revisionIn = (one: ModelStore["revisions"][0], prefix: string) => [
  one.revision,
  ...changesOf(one, prefix)
    .map(([key, item]) => (item === null ? [key] : rowOf(item)))
    .sort(byKey),
];

test.each([1, 20])(
  "a page of a long replay costs the same for any length of the rest (every %ith change matches)",
  (gap) => {
    const stepsOfPage = (count: number): number => {
      const store = new KvStore();
      for (let i = 0; i < count; i++)
        store.apply([OpKind.put, i % gap === 0 ? `a/${i % 100}` : "b", "v".repeat(1000)], BY);
      void watch(store, "a/", 1);
      return store.history.steps;
    };
    expect(stepsOfPage(100_000)).toBe(stepsOfPage(40_000));
  },
);
