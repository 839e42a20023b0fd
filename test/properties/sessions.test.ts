import * as fc from "fast-check";
import { expect, test } from "vitest";

import { KvStore, oldFormat, OpKind, type SimpleOp, type Value, type WriteOp } from "../../kvraft/internal.js";
import { concatBytes, decode, encode, KvraftError, SnapshotBlob } from "../../runtime/index.js";
import type { Entry, Result, Results, Slot } from "../../service/internal.js";
import { EntryKind, joinChunks, Sessions, SnapshotChunks, splitChunks } from "../../service/internal.js";
import { outcome } from "./bits.js";
import { holds } from "./property.js";

const TOKEN = "token";
/** Null means that the leader has verified the token. */
const proof = fc.constantFrom(TOKEN, null);
const partsOf = (stream: Uint8Array[]): SnapshotChunks => new SnapshotChunks(new SnapshotBlob(stream));
type KvEntry = Entry<WriteOp>;
type Batch = Extract<KvEntry, readonly [typeof EntryKind.batch, ...unknown[]]>;

/** The store with its sessions, as a log without consensus drives it. */
class Replica {
  readonly store = new KvStore();
  readonly sessions = new Sessions(this.store, { old: oldFormat });

  /** Without `rules` it reads entries as version 0.1 wrote them. */
  constructor(rules = 1) {
    if (rules > 0) this.apply([EntryKind.rules, rules], 0);
  }

  apply(entry: KvEntry, index: number): Results {
    return this.sessions.apply(entry, { index, term: 1 });
  }

  get snapshot(): Uint8Array {
    return concatBytes(joinChunks(this.sessions.snapshot()));
  }

  /** One row a session, in order of use. */
  get rows(): unknown[][] {
    const [head, rows] = this.sessions.snapshot();
    // A snapshot without sessions has no session chunk.
    return (decode(head!) as number[])[1] === 0 ? [] : (decode(rows!) as unknown[][]);
  }
}

const KEYS = ["a", "b"];
const key = fc.constantFrom(...KEYS);
const value = fc.string({ maxLength: 2 });
const write: fc.Arbitrary<Slot<WriteOp>> = fc.oneof(
  fc.tuple(fc.constant(OpKind.put), key, value),
  fc.tuple(fc.constant(OpKind.append), key, value),
  fc.tuple(fc.constant(OpKind.delete), key),
  fc.tuple(fc.constant(OpKind.putIf), key, value, fc.nat(3)),
  fc.constant(null),
);

/** Sequence numbers close to a session's last one: repeated, partly repeated, next or skipped. */
const entry: fc.Arbitrary<KvEntry> = fc.oneof(
  { weight: 2, arbitrary: fc.tuple(fc.constant(EntryKind.open), fc.constant(TOKEN), fc.integer({ min: 2, max: 4 })) },
  { weight: 1, arbitrary: fc.tuple(fc.constant(EntryKind.end), fc.integer({ min: 1, max: 30 }), proof) },
  {
    weight: 12,
    arbitrary: fc.tuple(
      fc.constant(EntryKind.batch),
      fc.integer({ min: 1, max: 6 }),
      proof,
      fc.integer({ min: 1, max: 12 }),
      fc.array(write, { minLength: 1, maxLength: 4 }),
    ),
  },
);
const entries = fc.array(entry, { minLength: 1, maxLength: 30 });

test("a truncated snapshot is rejected, and the state stays unchanged", { tags: "slow" }, () => {
  holds(
    fc.property(entries, fc.nat(), (list, at) => {
      const replica = new Replica();
      for (const [i, next] of list.entries()) replica.apply(next, i + 1);
      const { snapshot } = replica;
      const beginning = snapshot.subarray(0, at % snapshot.length);
      expect(outcome(() => replica.sessions.restore(partsOf([beginning])))).toBeInstanceOf(KvraftError);
      expect(replica.snapshot).toEqual(snapshot);
    }),
    300,
  );
});

test("a snapshot's chunks are recovered wherever its stream is split", () => {
  const part = fc.uint8Array({ maxLength: 20 });
  holds(
    fc.property(fc.array(part, { maxLength: 6 }), fc.integer({ min: 1, max: 30 }), (parts, size) => {
      const stream = concatBytes(joinChunks(parts));
      const pieces = Array.from({ length: Math.ceil(stream.length / size) }, (_, i) =>
        stream.subarray(i * size, (i + 1) * size),
      );
      expect(splitChunks(pieces)).toEqual(parts);
      expect(splitChunks([new Uint8Array(0), ...pieces])).toEqual(parts);
    }),
    300,
  );
});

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

test("logs and snapshots of release 0.1 keep their meaning", { tags: "slow" }, () => {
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

test("a replica that starts from a snapshot, taken anywhere, stays byte for byte the same", { tags: "slow" }, () => {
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

test("every write is applied once, and a retry gets the original result", { tags: "slow" }, () => {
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
