import * as fc from "fast-check";
import { expect } from "vitest";

import { checksum, encodeFrames, encodeHeader, HEADER_BYTES } from "../../storage/format.js";
import { NO_CHANGE, type StorageWrite, type StoredState } from "../../storage/index.js";
import { encodeBase, encodeWrites } from "../../storage/records.js";
import { Replay, type ScannedSegment, scanSegment } from "../../storage/replay.js";
import { outcome } from "./bits.js";

export const BASE = encodeBase({ head: null, lastIndex: 0, previousEnd: 0 });

// ---- records

interface WriteSpec {
  readonly back: number;
  /** The sizes of the entries. Null omits an entry. */
  readonly sizes: readonly (number | null)[];
  readonly isCut: boolean;
  readonly hasHead: boolean;
}

export const writeSpec: fc.Arbitrary<WriteSpec> = fc.record({
  back: fc.integer({ min: -2, max: 3 }),
  sizes: fc.array(fc.option(fc.nat(40), { freq: 8 }), { maxLength: 6 }),
  isCut: fc.boolean(),
  hasHead: fc.boolean(),
});

/** Each write starts where the previous one ended, or slightly before or after. */
export function writesOf(generated: readonly WriteSpec[]): StorageWrite[] {
  let lastIndex = 0;
  return generated.map(({ back, sizes, isCut, hasHead }, i) => {
    const firstIndex = Math.max(1, lastIndex + 1 - back);
    const rows = sizes.map((size, j) => (size === null ? undefined : [i, new Uint8Array(size).fill(j)]));
    lastIndex = firstIndex + rows.length - 1;
    return { ...NO_CHANGE, head: hasHead ? [i, null] : null, cutFrom: isCut ? firstIndex : 0, firstIndex, rows };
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

export const segment: fc.Arbitrary<Segment> = fc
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
    for (const group of groups) append([...encodeWrites(writesOf(group), 60)]);
    return { bytes: Buffer.concat(parts), ends, synced, payloads };
  });

export const scan = (bytes: Buffer): ScannedSegment | Error => outcome(() => scanSegment("wal-1", bytes, 1, checksum));

export function expectBeginning(scanned: ScannedSegment, { payloads, ends }: Segment, count: number): void {
  const found = scanned.frames.map(({ payload }) => Uint8Array.from(payload));
  expect(found).toEqual(payloads.slice(0, count).map((payload) => Uint8Array.from(payload)));
  expect(scanned.end).toBe(ends[count - 1]);
}

export function replayed(payloads: readonly Uint8Array[]): Pick<StoredState, "head" | "rows"> {
  const replay = new Replay(0);
  const frames = [BASE, ...payloads].map((payload) => ({ offset: 0, payload }));
  replay.add({ file: "f", version: 2, salt: 0, frames, end: 0, syncedEnd: 0, tail: null });
  replay.finish();
  const { head, rows } = replay.contents;
  return { head, rows };
}
