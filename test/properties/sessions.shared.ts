import * as fc from "fast-check";

import { KvStore, oldFormat, OpKind, type WriteOp } from "../../kvraft/index.js";
import { SnapshotBlob, concatBytes, decode } from "../../runtime/index.js";
import type { Results, Entry, Slot } from "../../service/index.js";
import { EntryKind, joinChunks, Sessions, SnapshotChunks } from "../../service/internal.js";

const TOKEN = "token";
/** Null means that the leader has verified the token. */
const proof = fc.constantFrom(TOKEN, null);
export const partsOf = (stream: Uint8Array[]): SnapshotChunks => new SnapshotChunks(new SnapshotBlob(stream));
export type KvEntry = Entry<WriteOp>;
export type Batch = Extract<KvEntry, readonly [typeof EntryKind.batch, ...unknown[]]>;

/** The store with its sessions, as a log without consensus drives it. */
export class Replica {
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

export const KEYS = ["a", "b"];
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
export const entries = fc.array(entry, { minLength: 1, maxLength: 30 });
