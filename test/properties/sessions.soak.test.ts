import * as fc from "fast-check";
import { expect, test } from "vitest";

import { OpKind, type Value } from "../../kvraft/index.js";
import { encode } from "../../runtime/index.js";
import { EntryKind } from "../../service/internal.js";
import { holds } from "./property.js";
import { type Batch, entries, type KvEntry, partsOf, Replica } from "./sessions.shared.js";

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
