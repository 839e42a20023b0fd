import * as fc from "fast-check";
import { expect, test } from "vitest";

import { OpKind, type SimpleOp, type Value } from "../../kvraft/index.js";
import { encode } from "../../runtime/index.js";
import type { Result, Results } from "../../service/index.js";
import { EntryKind } from "../../service/internal.js";
import { holds } from "./property.js";
import { type Batch, entries, KEYS, type KvEntry, partsOf, Replica } from "./sessions.shared.js";

/** Release 0.1 evicted active sessions when it had more than this many. */
const MANY = 1000;

/** In release 0.1, a deleted key restarted at version 1. */
const withoutDeletes = entries.map((list) =>
  list.map((next) =>
    next[0] === EntryKind.batch
      ? ([
          ...next.slice(0, 4),
          next[4].map((slot) => (slot?.[0] === OpKind.delete ? null : slot)),
        ] as unknown as KvEntry)
      : next,
  ),
);

/** The same as version 0.1 wrote it: without tokens, and with reads between the writes. */
function toOld(next: KvEntry): unknown {
  if (next[0] === EntryKind.open) return [0, MANY];
  if (next[0] === EntryKind.end) return [1, next[1]];
  const [, id, , firstSeq, slots] = next as Batch;
  return [2, id, firstSeq, slots.flatMap((slot) => [[0, "a"], slot])];
}

/** Version 0.1 did not keep which revisions wrote an item. */
function oldItems({ store }: Replica): (Value | number)[] {
  return Array.from(store.entries(), ({ key: name, value: content, version }) => [name, content, version]).flat();
}

interface ModelSession {
  last: number;
  /** Every write that was ever applied, by number. */
  readonly answers: Map<number, Result>;
  /** The first number of the last request that applied something: earlier answers need not be known any more. */
  since: number;
}

/** What this test sends. */
type KeyOp = Exclude<SimpleOp, readonly [5, ...unknown[]]>;

/** The reference model: the service without any concern for memory. */
class Model {
  revision = 0;
  deletedVersion = 0;
  readonly items = new Map<string, { value: Value; version: number }>();
  /** In order of use. */
  readonly sessions = new Map<number, ModelSession>();

  apply(by: KvEntry, index: number): Results {
    if (by[0] === EntryKind.end) return this.sessions.delete(by[1]) ? [] : null;
    if (by[0] === EntryKind.open) {
      if (this.sessions.size >= by[2]) return null;
      this.sessions.set(index, { last: 0, answers: new Map(), since: 1 });
      return [index];
    }
    const [, id, , firstSeq, slots] = by as Batch;
    const session = this.sessions.get(id);
    if (session === undefined) return null;
    this.sessions.delete(id);
    this.sessions.set(id, session);
    return slots.map((slot, i) => {
      const number = firstSeq + i;
      if (number <= session.last) return number >= session.since ? (session.answers.get(number) ?? null) : null;
      session.last = number;
      session.since = firstSeq;
      const answer = slot === null ? null : this.#write(slot as KeyOp);
      session.answers.set(number, answer);
      return answer;
    });
  }

  #write(op: KeyOp): Result {
    const effect = this.#effectOf(op);
    if (effect > 0) this.revision++;
    if (op[0] === OpKind.putIf) return new Uint8Array(encode([this.revision, effect]));
    return effect > 0 ? this.revision : 0 - this.revision;
  }

  #effectOf(op: KeyOp): number {
    const item = this.items.get(op[1]);
    const version = item?.version ?? 0;
    if (op[0] === OpKind.delete) {
      this.items.delete(op[1]);
      this.deletedVersion = Math.max(this.deletedVersion, version);
      return version;
    }
    if (op[0] === OpKind.putIf && version !== op[3]) return 0 - version;
    const text = op[0] === OpKind.append ? `${(item?.value ?? "") as string}${op[2]}` : op[2];
    const next = (item?.version ?? this.deletedVersion) + 1;
    this.items.set(op[1], { value: text, version: next });
    return next;
  }
}

test("logs and snapshots of release 0.1 keep their meaning", () => {
  holds(
    fc.property(withoutDeletes, fc.nat(), (list, at) => {
      const replica = new Replica();
      let old = new Replica(0);
      const neverRestored = new Replica(0);
      for (const [i, next] of list.entries()) {
        replica.apply(next[0] === EntryKind.open ? [next[0], next[1], MANY] : next, i + 1);
        for (const one of [old, neverRestored]) {
          one.apply(toOld(next) as KvEntry, i + 1);
          one.apply([3, [[0, "a"]]] as unknown as KvEntry, i + 1);
        }
        const withoutToken = replica.rows.map(([id, , ...rest]) => [id, "", ...rest]);
        expect(old.rows).toEqual(withoutToken);
        expect([old.store.revision, ...oldItems(old)]).toEqual([replica.store.revision, ...oldItems(replica)]);
        expect(old.snapshot).toEqual(neverRestored.snapshot);
        if (i !== at % list.length) continue;
        const sessions = old.rows.map(([id, , last, , ...rest]) => [id, last, ...rest]);
        const snapshot = encode([1, old.store.revision, sessions, oldItems(old)]);
        old = new Replica(0);
        void old.sessions.restore(partsOf([snapshot]));
        expect(old.rows).toEqual(withoutToken);
      }
    }),
    300,
  );
});

test("a replica that starts from a snapshot, taken anywhere, stays byte for byte the same", () => {
  holds(
    fc.property(entries, fc.nat(), fc.boolean(), (list, at, isUsed) => {
      const straight = new Replica();
      let other = new Replica();
      for (const [i, next] of list.entries()) {
        if (i === at % list.length) {
          const { snapshot } = other;
          other = new Replica();
          // None of the previous state may survive the restore.
          if (isUsed) for (const old of list) other.apply(old, 1);
          void other.sessions.restore(partsOf([snapshot]));
          expect(other.snapshot).toEqual(snapshot);
        }
        expect(other.apply(next, i + 1)).toEqual(straight.apply(next, i + 1));
      }
      expect(other.snapshot).toEqual(straight.snapshot);
    }),
    300,
  );
});

test("every write is applied once, and a retry gets the original result", () => {
  holds(
    fc.property(entries, (list) => {
      const replica = new Replica();
      const model = new Model();
      for (const [i, next] of list.entries()) {
        expect(replica.apply(next, i + 1), JSON.stringify(next)).toEqual(model.apply(next, i + 1));
        for (const known of KEYS) {
          const item = model.items.get(known);
          expect(replica.store.query(known)).toEqual(item === undefined ? null : [item.value, item.version]);
        }
        const last = [...model.sessions].map(([id, session]) => [id, session.last]);
        expect(replica.rows.map(([id, , number]) => [id, number])).toEqual(last);
      }
    }),
    500,
  );
});
