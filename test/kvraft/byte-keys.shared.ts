// The store keeps keys as bytes, and changes from UTF-16 order to byte order when the cluster version rises.
import { expect, test } from "vitest";

import type { ChangeRow, ChangesResult, ListResult, RevisionRow, Span } from "../../kvraft/commands.js";
import { KvStore, OpKind, type WriteOp } from "../../kvraft/index.js";
import { StepKind } from "../../kvraft/internal.js";
import { changesFrom } from "../../kvraft/store/reads.js";
import { Internal, SeededRandom } from "../../runtime/index.js";
import { NO_LIMITS } from "../../service/index.js";
import { randomKey, randomKeyQuery, randomKeyWrites } from "../harness/random-keys.js";
import type { Size } from "../harness/runner/size.js";

export const contextOf = (rules: number) => ({ rules, limits: { ...NO_LIMITS, historyBytes: 1e9 } });
export const chunksOf = (chunks: Iterable<Uint8Array>): Uint8Array[] =>
  Array.from(chunks, (chunk) => new Uint8Array(chunk));
export const etcdPut = (key: string, lease: number | bigint = 0): WriteOp => [
  OpKind.etcdTxn,
  [],
  [[StepKind.put, key, "etcd", lease, 0]],
  [],
];

export function restored(chunks: Iterable<Uint8Array>): KvStore {
  const store = new KvStore();
  void store.restore(chunksOf(chunks));
  return store;
}

/** Returns a string that compares as the key does. It shares no code with the store, and knows only the escapes of `randomKey`. */
function sortKeyOf(key: string, rules: number): string {
  if (rules < 2) return key;
  const hex = Buffer.from(key).toString("hex");
  return hex.replaceAll("f48fba80", "80").replaceAll("f48fbbbf", "ff");
}

/** A store as a plain map, with a log of all changes. */
class Model {
  rules = 1;
  revision = 0;
  readonly items = new Map<string, { value: string; lease: number }>();
  readonly leases = new Set<number>();
  readonly log: [revision: number, key: string, value: string | null][] = [];

  select(keys: Iterable<string>, span: Span): string[] {
    const [prefix, from, to] = span.map((text) => sortKeyOf(text, this.rules)) as [string, string, string];
    const all = [...keys]
      .filter((key) => key.startsWith(span[0]))
      .map((key) => [sortKeyOf(key, this.rules), key] as const);
    const inSpan = all.filter(([key]) => key >= prefix && key >= from && (to === "" || key < to));
    return inSpan.sort(([a], [b]) => (a < b ? -1 : 1)).map(([, key]) => key);
  }

  list(span: Span, at: number): [string, string | null | undefined][] {
    const state = new Map(this.log.filter(([revision]) => revision <= at).map(([, key, value]) => [key, value]));
    const keys = [...state.keys()].filter((key) => state.get(key) !== null);
    return this.select(keys, span).map((key) => [key, state.get(key)]);
  }

  apply(op: WriteOp): void {
    const { items, leases } = this;
    const old = items.get(op[1] as string);
    if (op[0] === OpKind.put && (op[3] === undefined || leases.has(op[3]))) this.put(op[1], op[2] as string, op[3]);
    else if (op[0] === OpKind.putFor) this.put(op[1], "own", op[3]);
    else if (op[0] === OpKind.append) this.put(op[1], `${old?.value ?? ""}+`, old?.lease);
    else if (op[0] === OpKind.delete) this.#delete(old === undefined ? [] : [op[1]]);
    else if (op[0] === OpKind.deleteRange) this.#delete(this.select(items.keys(), [op[1], op[2], op[3]]));
    else if (op[0] === OpKind.transaction && !items.has(op[1][0]![0])) this.put(op[1][0]![0], "new");
    else if (op[0] === OpKind.grant) leases.add(op[1]);
    else if (op[0] === OpKind.revoke && leases.delete(op[1])) {
      const keys = [...items.keys()].filter((key) => items.get(key)!.lease === op[1]);
      this.#delete(this.select(keys, ["", "", ""]));
    }
  }

  put(key: string, value: string, lease = 0): void {
    this.items.set(key, { value, lease });
    this.log.push([++this.revision, key, value]);
  }

  #delete(keys: string[]): void {
    if (keys.length > 0) this.revision++;
    for (const key of keys) if (this.items.delete(key)) this.log.push([this.revision, key, null]);
  }
}

const flat = (page: readonly RevisionRow[]): unknown[] =>
  page.flatMap(([revision, ...rows]) => rows.map((row: ChangeRow) => [revision, row[0], row[1] ?? null]));

function historyOf(store: KvStore, prefix: string, from = 1): RevisionRow[] {
  const [next, page] = changesFrom(store.view, prefix, from) as ChangesResult;
  return next > store.revision ? [...page] : [...page, ...historyOf(store, prefix, next)];
}

export function sizedTests(size: Size): void {
  test.each(size.seeds(8))("the store follows a model across the upgrade (seed %i)", (seed) => {
    const random = new SeededRandom(seed);
    const model = new Model();
    // The first store never collects its garbage. The second is often replaced by its own snapshot.
    const stores = [new KvStore(), new KvStore()];
    stores[0]![Internal.hooks].onWork = () => {};
    const watches = ["", "，", "😀", "\u{10feff}"].map((prefix) => {
      const seen: RevisionRow[] = [];
      stores[0]!.fanout.add({
        prefix,
        next: 1,
        onChanges: (changes) => void seen.push(changes),
        onTooLarge: () => {},
      });
      return { prefix, seen };
    });
    for (let round = 0; round < 300; round++) {
      if (round === 150) model.rules = 2;
      if (round === 150) for (const store of stores) store.onRules(2);
      const apply = (op: WriteOp): void => {
        const [one, other] = stores.map((store) => JSON.stringify(store.apply(op, contextOf(model.rules))));
        expect(one).toBe(other);
      };
      for (const op of randomKeyWrites(random)) {
        apply(op);
        model.apply(op);
      }
      if (model.rules === 2 && round % 10 === 0) {
        const key = `${randomKey(random)}x`;
        apply(etcdPut(Buffer.from(sortKeyOf(key, 2), "hex").toString("latin1")));
        model.put(key, "etcd");
      }
      const query = randomKeyQuery(random, model.revision);
      const expected = model.list([query[1], query[2], query[3]], query[6] || model.revision).slice(0, query[4]);
      for (const store of stores)
        expect((store.query(query) as ListResult)[1].map((row) => row.slice(0, 2))).toEqual(expected);
      if (round % 70 === 69) stores[1] = restored(stores[1]!.snapshot());
    }
    const changesUnder = (prefix: string): unknown[] => model.log.filter(([, key]) => key.startsWith(prefix));
    for (const { prefix, seen } of watches) {
      expect(flat(seen)).toEqual(changesUnder(prefix));
      for (const store of stores) expect(flat(historyOf(store, prefix))).toEqual(changesUnder(prefix));
    }
    for (const store of stores) while (store.work());
    const own = [...model.items.values()].filter(({ lease }) => lease > 3).length;
    for (const store of stores)
      expect([store.leases.size, store.bytes]).toEqual([model.leases.size + own, stores[1]!.bytes]);
  });
}
