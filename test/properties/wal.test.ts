import * as fc from "fast-check";
import { expect, test } from "vitest";

import { encodeHeader } from "../../storage/format.js";
import { CorruptLogError, FormatTooNewError } from "../../storage/index.js";
import { encodeWrites } from "../../storage/records.js";
import type { ScannedSegment } from "../../storage/replay.js";
import { bitsOf, flipped, outcome } from "./bits.js";
import { holds } from "./property.js";
import { BASE, expectBeginning, replayed, scan, segment, writesOf, writeSpec } from "./wal.shared.js";

test("arbitrary bytes as a record give a descriptive error or replayable changes", () => {
  const nearly = fc.array(writeSpec, { minLength: 1, maxLength: 3 }).chain((generated) => {
    const [bytes = BASE] = encodeWrites(writesOf(generated), 200);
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
