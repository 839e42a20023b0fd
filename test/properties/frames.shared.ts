import * as fc from "fast-check";
import { expect } from "vitest";

import { FrameError } from "../../transport/errors.js";
import { FrameDecoder, HEAD_BYTES, LENGTH_BYTES, PREFIX_BYTES } from "../../transport/frames.js";
import { outcome } from "./bits.js";

export const MAX_BYTES = 3000;

interface Frame {
  readonly kind: number;
  readonly id: number;
  readonly body: Uint8Array;
}

export const frame: fc.Arbitrary<Frame> = fc.record({
  kind: fc.nat(255),
  id: fc.nat(0xffffffff),
  body: fc.oneof(
    { weight: 9, arbitrary: fc.uint8Array({ maxLength: 40 }) },
    { weight: 1, arbitrary: fc.nat(2900).map((length) => new Uint8Array(length).fill(7)) },
  ),
});

export function bytesOf(frames: readonly Frame[]): Buffer {
  return Buffer.concat(
    frames.map(({ kind, id, body }) => {
      const bytes = Buffer.alloc(PREFIX_BYTES + body.length);
      bytes.writeUInt32BE(HEAD_BYTES + body.length, 0);
      bytes[LENGTH_BYTES] = kind;
      bytes.writeUInt32BE(id, LENGTH_BYTES + 1);
      bytes.set(body, PREFIX_BYTES);
      return bytes;
    }),
  );
}

export function chunksOf(bytes: Buffer, sizes: readonly number[]): Buffer[] {
  const chunks: Buffer[] = [];
  for (let at = 0, i = 0; at < bytes.length; i++) {
    const size = sizes[i % sizes.length]!;
    chunks.push(bytes.subarray(at, at + size));
    at += size;
  }
  return chunks;
}

/** The frames of a stream up to its end, or to the first length that is out of bounds. */
export function read(chunks: readonly Buffer[]): { frames: Frame[]; isRefused: boolean; pending: number } {
  const decoder = new FrameDecoder(MAX_BYTES);
  const frames: Frame[] = [];
  let isRefused = false;
  for (const chunk of chunks) {
    const error = outcome(() =>
      decoder.push(chunk, (kind, id, body) => {
        frames.push({ kind, id, body: Uint8Array.from(body) });
        return true;
      }),
    );
    if (error instanceof Error) {
      expect(error).toBeInstanceOf(FrameError);
      isRefused = true;
      break;
    }
  }
  return { frames, isRefused, pending: decoder.pendingBytes };
}

export const sizes = fc.array(fc.oneof(fc.integer({ min: 1, max: 12 }), fc.integer({ min: 1, max: 4000 })), {
  minLength: 1,
  maxLength: 8,
});
