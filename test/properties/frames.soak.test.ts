import * as fc from "fast-check";
import { expect, test } from "vitest";

import { HEAD_BYTES, LENGTH_BYTES } from "../../transport/frames.js";
import { bitsOf, flipped } from "./bits.js";
import { bytesOf, chunksOf, frame, MAX_BYTES, read, sizes } from "./frames.shared.js";
import { holds } from "./property.js";

test("frames survive any chunking of the stream, and an incomplete frame stays buffered", () => {
  holds(
    fc.property(fc.array(frame, { maxLength: 8 }), sizes, fc.nat(), (frames, cuts, lost) => {
      const bytes = bytesOf(frames);
      expect(read(chunksOf(bytes, cuts))).toEqual({ frames, isRefused: false, pending: 0 });
      const beginning = bytes.subarray(0, bytes.length - (lost % (bytes.length + 1)));
      const part = read(chunksOf(beginning, cuts));
      expect(part.frames).toEqual(frames.slice(0, part.frames.length));
      expect(part.isRefused).toBe(false);
      expect(bytesOf(part.frames).length + part.pending).toBe(beginning.length);
    }),
    400,
  );
});

test("an out-of-bounds length is rejected as soon as it arrives, whatever frames precede it", () => {
  const bad = fc.oneof(fc.nat(HEAD_BYTES - 1), fc.integer({ min: MAX_BYTES + 1, max: 0xffffffff }));
  holds(
    fc.property(fc.array(frame, { maxLength: 4 }), bad, sizes, (frames, length, cuts) => {
      const head = Buffer.alloc(LENGTH_BYTES);
      head.writeUInt32BE(length);
      expect(read(chunksOf(Buffer.concat([bytesOf(frames), head]), cuts))).toMatchObject({ frames, isRefused: true });
    }),
    300,
  );
});

// ---- handshake messages, which unauthenticated peers send

test("any chunking of any stream gives the same frames and the same error position", () => {
  const damaged = fc.array(frame, { minLength: 1, maxLength: 4 }).chain((frames) => {
    const bytes = bytesOf(frames);
    return bitsOf(bytes.length, 3).map((bits) => flipped(bytes, bits));
  });
  const noise = fc.uint8Array({ maxLength: 100 }).map((bytes) => Buffer.from(bytes));
  holds(
    fc.property(fc.oneof(noise, damaged), sizes, (bytes, cuts) => {
      const whole = read([bytes]);
      const pieces = read(chunksOf(bytes, cuts));
      expect(pieces.frames).toEqual(whole.frames);
      // In a chunked stream, a bad length may be detected before the preceding frame is complete, but never later.
      expect(pieces.isRefused).toBe(whole.isRefused);
      if (!whole.isRefused) expect(pieces.pending).toBe(whole.pending);
    }),
    600,
  );
});
