// @module-tag slow

import * as fc from "fast-check";
import { expect, test } from "vitest";

import { concatBytes, SnapshotBlob } from "../../runtime/index.js";
import { Directory } from "../../storage/files.js";
import { checksum, encodeFrames, encodeHeader, HEADER_BYTES } from "../../storage/format.js";
import {
  CorruptLogError,
  FormatTooNewError,
  NO_CHANGE,
  Persister,
  type StorageWrite,
  type StoredState,
} from "../../storage/index.js";
import { encodeBase, encodeWrites } from "../../storage/log/records.js";
import { Replay, type ScannedSegment, scanSegment } from "../../storage/log/replay.js";
import { openSnapshot, writeSnapshot } from "../../storage/snapshots/snapshots.js";
import { HandDisk } from "../harness/core/hand-disk.js";
import { bitsOf, flipped, outcome } from "./bits.js";
import { holds, holdsAsync } from "./property.js";

const recordsOf = (...args: Parameters<typeof encodeWrites>): Uint8Array[] =>
  Array.from(encodeWrites(...args), (record) => Buffer.from(record));

const BASE = encodeBase({ hardState: null, lastIndex: 0, previousEnd: 0 });

// ---- records

interface WriteSpec {
  readonly back: number;
  /** The sizes of the entries. Null omits an entry. */
  readonly sizes: readonly (number | null)[];
  readonly isCut: boolean;
  readonly hasHead: boolean;
}

const writeSpec: fc.Arbitrary<WriteSpec> = fc.record({
  back: fc.integer({ min: -2, max: 3 }),
  sizes: fc.array(fc.option(fc.nat(40), { freq: 8 }), { maxLength: 6 }),
  isCut: fc.boolean(),
  hasHead: fc.boolean(),
});

/** Each write starts where the previous one ended, or slightly before or after. */
function writesOf(generated: readonly WriteSpec[]): StorageWrite[] {
  let lastIndex = 0;
  return generated.map(({ back, sizes, isCut, hasHead }, i) => {
    const firstIndex = Math.max(1, lastIndex + 1 - back);
    const entries = sizes.map((size, j) => (size === null ? undefined : [i, new Uint8Array(size).fill(j)]));
    lastIndex = firstIndex + entries.length - 1;
    return {
      ...NO_CHANGE,
      hardState: hasHead ? [i, null] : null,
      truncateFrom: isCut ? firstIndex : 0,
      firstIndex,
      entries,
    };
  });
}

// ---- segments

interface Segment {
  readonly bytes: Buffer;
  /** Where each record ends, the first one, which is always durable, included. */
  readonly ends: readonly number[];
  /** For each record, the offset up to which the segment was durable when it was written. */
  readonly synced: readonly number[];
  readonly payloads: readonly Uint8Array[];
}

const segment: fc.Arbitrary<Segment> = fc
  .record({
    salt: fc.nat(0xffffffff),
    groups: fc.array(fc.array(writeSpec, { minLength: 1, maxLength: 2 }), { maxLength: 4 }),
  })
  .map(({ salt, groups }) => {
    const parts: Uint8Array[] = [encodeHeader("segment", 1, salt)];
    const ends: number[] = [];
    const synced: number[] = [];
    const payloads: Uint8Array[] = [];
    let position = HEADER_BYTES;
    const append = (group: readonly Uint8Array[]): void => {
      const syncedEnd = position;
      for (const payload of group) {
        const frame = encodeFrames([payload], { position, syncedEnd, salt }, checksum);
        parts.push(frame);
        position += frame.length;
        ends.push(position);
        synced.push(syncedEnd);
        payloads.push(payload);
      }
    };
    append([BASE]);
    for (const group of groups) append(recordsOf(writesOf(group), 60));
    return { bytes: Buffer.concat(parts), ends, synced, payloads };
  });

const scan = (bytes: Buffer): ScannedSegment | Error => outcome(() => scanSegment("wal-1", bytes, 1, checksum));

function expectBeginning(scanned: ScannedSegment, { payloads, ends }: Segment, count: number): void {
  const found = scanned.frames.map(({ payload }) => Uint8Array.from(payload));
  expect(found).toEqual(payloads.slice(0, count).map((payload) => Uint8Array.from(payload)));
  expect(scanned.end).toBe(ends[count - 1]);
}

function replayed(payloads: readonly Uint8Array[]): Pick<StoredState, "hardState" | "entries"> {
  const replay = new Replay(0);
  const frames = [BASE, ...payloads].map((payload) => ({ offset: 0, payload }));
  replay.add({ file: "f", version: 2, salt: 0, frames, end: 0, syncedEnd: 0, tail: null });
  replay.finish();
  const { hardState, entries } = replay.contents;
  return { hardState, entries };
}

test("arbitrary bytes as a record give a descriptive error or replayable changes", () => {
  const nearly = fc.array(writeSpec, { minLength: 1, maxLength: 3 }).chain((generated) => {
    const [bytes = BASE] = recordsOf(writesOf(generated), 200);
    return bitsOf(bytes.length, 3).map((bits) => flipped(bytes, bits));
  });
  holds(
    fc.property(fc.oneof(fc.uint8Array({ maxLength: 40 }), nearly), (bytes) => {
      const result = outcome(() => replayed([bytes]));
      if (result instanceof Error) {
        expect(result).toBeInstanceOf(CorruptLogError);
        expect(result.message).toMatch(/the record|bytes|snapshot/);
      }
    }),
    1500,
  );
});

test("a segment truncated at any byte yields the complete records, and reports the torn tail's offset", () => {
  holds(
    fc.property(segment, fc.nat(), fc.nat(40), (whole, at, zeros) => {
      const { bytes, ends } = whole;
      for (let length = 0; length <= bytes.length; length++) {
        const count = ends.filter((end) => end <= length).length;
        const scanned = scan(bytes.subarray(0, length));
        const found = scanned instanceof Error ? scanned.constructor : [scanned.frames.length, scanned.tail === null];
        const expected = count === 0 ? CorruptLogError : [count, ends[count - 1] === length];
        if (String(found) !== String(expected)) expect(found, `${length} bytes`).toEqual(expected);
      }
      const length = ends[0]! + (at % (bytes.length - ends[0]! + 1));
      const cut = bytes.subarray(0, length);
      const count = ends.filter((end) => end <= length).length;
      expectBeginning(scan(cut) as ScannedSegment, whole, count);
      // What a file system adds to a file whose bytes did not get there; a record may happen to end in zeros.
      const padded = Buffer.concat([cut, Buffer.alloc(zeros)]);
      const isThere = (end: number): boolean => padded.subarray(0, end).equals(bytes.subarray(0, end));
      expectBeginning(scan(padded) as ScannedSegment, whole, ends.filter(isThere).length);
    }),
    60,
  );
});

test("arbitrary bytes as a segment are rejected with a typed error", () => {
  const headed = fc
    .tuple(fc.nat(0xffffffff), fc.uint8Array({ maxLength: 100 }))
    .map(([salt, noise]) => Buffer.concat([encodeHeader("segment", 1, salt), noise]));
  const noise = fc.uint8Array({ maxLength: 100 }).map((bytes) => Buffer.from(bytes));
  holds(
    fc.property(fc.oneof(noise, headed), (bytes) => {
      expect([CorruptLogError, FormatTooNewError]).toContain((scan(bytes) as Error).constructor);
    }),
    1000,
  );
});

function inMemory(writes: readonly StorageWrite[]): Pick<StoredState, "hardState" | "entries"> {
  const memory = new Persister();
  for (const write of writes) memory.write(write, () => {});
  const { hardState, entries } = memory.load();
  return { hardState, entries };
}

test("flipped bits are reported as corruption or as a torn tail that was never durable, never as other records", () => {
  const damaged = segment.chain((whole) =>
    fc.record({ whole: fc.constant(whole), bits: bitsOf(whole.bytes.length, 3) }),
  );
  holds(
    fc.property(damaged, ({ whole, bits }) => {
      const scanned = scan(flipped(whole.bytes, bits));
      if (scanned instanceof Error) {
        expect([CorruptLogError, FormatTooNewError]).toContain(scanned.constructor);
        return;
      }
      const count = scanned.frames.length;
      expectBeginning(scanned, whole, count);
      // If a later intact record shows that the first bad one was durable, the damage must not pass for a torn tail.
      const isHurt = (i: number): boolean =>
        bits.some((bit) => bit >>> 3 < whole.ends[i]! && bit >>> 3 >= (whole.ends[i - 1] ?? HEADER_BYTES));
      const later = whole.ends.findIndex((_, i) => i > count && !isHurt(i) && whole.synced[i]! > scanned.end);
      expect(later, `record ${later} proves that the end at ${scanned.end} is damage`).toBe(-1);
    }),
    1500,
  );
});

test("a valid frame at another offset, from another segment or inside a value is not a record", () => {
  const moved = fc.record({ whole: segment, which: fc.nat(), salt: fc.nat(0xffffffff), tail: fc.nat(3) });
  holds(
    fc.property(moved, ({ whole, which, salt, tail }) => {
      const { bytes, ends, synced, payloads } = whole;
      const i = which % payloads.length;
      const place = { position: bytes.length, syncedEnd: bytes.length, salt };
      // Such a frame at the end is a torn write like any other; it must not be taken for one of this segment.
      const strays = [
        bytes.subarray(ends[i - 1] ?? HEADER_BYTES, ends[i]),
        encodeFrames([payloads[i]!], place, checksum),
      ];
      for (const stray of strays) {
        const scanned = scan(Buffer.concat([bytes, stray, Buffer.alloc(8 * tail)]));
        if (stray === strays[1] && salt === bytes.readUInt32LE(12)) continue;
        expectBeginning(scanned as ScannedSegment, whole, payloads.length);
        expect((scanned as ScannedSegment).syncedEnd).toBe(synced.at(-1));
      }
    }),
    300,
  );
});

// ---- snapshot files

test("a snapshot file returns its bytes, and is rejected if truncated, extended or bit-flipped", async () => {
  const snapshot = fc.record({
    index: fc.nat(2 ** 40),
    metadata: fc.tuple(fc.nat(2 ** 40)),
    parts: fc.array(fc.uint8Array({ maxLength: 30 }), { maxLength: 3 }),
  });
  const more = fc.uint8Array({ minLength: 1, maxLength: 5 });
  await holdsAsync(
    fc.asyncProperty(snapshot, fc.infiniteStream(fc.nat()), more, async ({ index, metadata, parts }, randoms, tail) => {
      const disk = new HandDisk();
      const directory = new Directory("d", disk.mount());
      await writeSnapshot(directory, { index, metadata, data: new SnapshotBlob(parts) });
      const path = directory.pathOf(disk.names[0]!.slice("d/".length));
      const bytes = disk.content(path);
      const found = await openSnapshot(directory, index);
      expect({ ...found.snapshot, data: concatBytes(found.snapshot.data.parts) }).toEqual({
        index,
        metadata,
        data: concatBytes(parts),
      });
      const refuse = async (bad: Buffer, what: string): Promise<void> => {
        const file = await directory.disk.open(path, "create");
        await file.write(bad, 0);
        const error = await openSnapshot(directory, index).catch((cause: unknown) => cause);
        expect([CorruptLogError, FormatTooNewError], what).toContain((error as Error).constructor);
      };
      for (let length = 0; length < bytes.length; length++) await refuse(bytes.subarray(0, length), `${length} bytes`);
      await refuse(Buffer.concat([bytes, tail]), "longer");
      const bits = [...randoms.take(3)].map((random) => random % (8 * bytes.length));
      await refuse(flipped(bytes, [...new Set(bits)]), `bits ${bits.join(", ")}`);
    }),
    100,
  );
});

test("changes survive a round trip through records, at any record size limit", () => {
  holds(
    fc.property(fc.array(writeSpec, { maxLength: 8 }), fc.integer({ min: 1, max: 300 }), (generated, recordBytes) => {
      const writes = writesOf(generated);
      expect(replayed(recordsOf(writes, recordBytes))).toEqual(inMemory(writes));
    }),
    500,
  );
});
