import * as fc from "fast-check";
import { expect, test } from "vitest";

import { concatBytes, SnapshotBlob } from "../../runtime/index.js";
import { Directory } from "../../storage/files.js";
import { checksum, encodeFrames, HEADER_BYTES } from "../../storage/format.js";
import {
  CorruptLogError,
  FormatTooNewError,
  Persister,
  type StorageWrite,
  type StoredState,
} from "../../storage/index.js";
import { encodeWrites } from "../../storage/records.js";
import type { ScannedSegment } from "../../storage/replay.js";
import { openSnapshot, writeSnapshot } from "../../storage/snapshots.js";
import { HandDisk } from "../harness/core/hand-disk.js";
import { bitsOf, flipped } from "./bits.js";
import { holds, holdsAsync } from "./property.js";
import { expectBeginning, replayed, scan, segment, writesOf, writeSpec } from "./wal.shared.js";

function inMemory(writes: readonly StorageWrite[]): Pick<StoredState, "head" | "rows"> {
  const memory = new Persister();
  for (const write of writes) memory.write(write, () => {});
  const { head, rows } = memory.load();
  return { head, rows };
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
    about: fc.tuple(fc.nat(2 ** 40)),
    parts: fc.array(fc.uint8Array({ maxLength: 30 }), { maxLength: 3 }),
  });
  const more = fc.uint8Array({ minLength: 1, maxLength: 5 });
  await holdsAsync(
    fc.asyncProperty(snapshot, fc.infiniteStream(fc.nat()), more, async ({ index, about, parts }, randoms, tail) => {
      const disk = new HandDisk();
      const directory = new Directory("d", disk.mount());
      await writeSnapshot(directory, { index, about, data: new SnapshotBlob(parts) });
      const path = directory.pathOf(disk.names[0]!.slice("d/".length));
      const bytes = disk.content(path);
      const found = await openSnapshot(directory, index);
      expect({ ...found.snapshot, data: concatBytes(found.snapshot.data.parts) }).toEqual({
        index,
        about,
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
      expect(replayed([...encodeWrites(writes, recordBytes)])).toEqual(inMemory(writes));
    }),
    500,
  );
});
