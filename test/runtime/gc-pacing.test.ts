// @module-tag slow

import { describe, expect, onTestFinished, test } from "vitest";

import { appended, beforeAppend, fromStored, toStored, undecoded } from "../../kvraft/store/items/stored-value.js";
import { GcPacer, lastingBytes, setGcPacer } from "../../runtime/memory/gc-pacing.js";
import { decode, encode } from "../../runtime/index.js";

const MIB = 1 << 20;
const isShared = ({ buffer }) => buffer instanceof SharedArrayBuffer;

/** Allocates 1 GiB in a process of this size, and counts the shared buffers and the requested collections. */
function allocateIn(residentMib) {
  const counts = { shared: 0, collections: 0 };
  const pacer = new GcPacer(
    () => residentMib * MIB,
    () => counts.collections++,
  );
  for (let i = 0; i < 32; i++) if (isShared(pacer.allocate(32 * MIB))) counts.shared++;
  return counts;
}

describe("the pacing of garbage collection", () => {
  test("leaves a small process to V8", () => {
    expect(allocateIn(512)).toEqual({ shared: 0, collections: 0 });
  });

  test("collects half as often in a process of twice the size", () => {
    expect(allocateIn(1024)).toEqual({ shared: 30, collections: 7 });
    expect(allocateIn(2048)).toEqual({ shared: 30, collections: 3 });
  });

  test("is off until it is turned on, and then changes no value", () => {
    const afterInterval = () => [lastingBytes(64 * MIB), lastingBytes(4096)][1];
    expect(isShared(afterInterval())).toBe(false);
    setGcPacer(new GcPacer(() => 8192 * MIB));
    onTestFinished(() => setGcPacer(null));
    expect(isShared(afterInterval())).toBe(true);
    expect(isShared(lastingBytes(100))).toBe(false);

    const bytes = Uint8Array.from({ length: 4096 }, (_, i) => i);
    const stored = toStored(decode(encode(bytes)), bytes.length);
    expect(isShared(stored)).toBe(true);
    expect(Buffer.compare(decode(encode(stored)), bytes)).toBe(0);

    const text = "é🐢".repeat(1000);
    const longer = appended(toStored(text, 6000), "end", 6003);
    expect(isShared(undecoded(longer))).toBe(true);
    expect(fromStored(longer)).toBe(`${text}end`);
    expect(fromStored(beforeAppend(longer, text.length))).toBe(text);
  });
});
