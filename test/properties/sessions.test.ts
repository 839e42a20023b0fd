import * as fc from "fast-check";
import { expect, test } from "vitest";

import { OpKind, type SimpleOp, type Value } from "../../kvraft/index.js";
import { concatBytes, encode, KvraftError } from "../../runtime/index.js";
import type { Result, Results } from "../../service/index.js";
import { EntryKind, joinChunks, splitChunks } from "../../service/internal.js";
import { outcome } from "./bits.js";
import { holds } from "./property.js";
import { type Batch, entries, KEYS, type KvEntry, partsOf, Replica } from "./sessions.shared.js";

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

test("a truncated snapshot is rejected, and the state stays unchanged", () => {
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
