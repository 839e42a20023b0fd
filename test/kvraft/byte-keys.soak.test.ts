import { expect, test } from "vitest";

import { keyFromBytes, keyToBytes } from "../../kvraft/index.js";
import { SeededRandom } from "../../runtime/index.js";
import { FULL } from "../harness/runner/size.js";
import { sizedTests } from "./byte-keys.shared.js";

// The store keeps keys as bytes, and changes from UTF-16 order to byte order when the cluster version rises.

sizedTests(FULL);

test("text and bytes convert one to one, and ordinary text is its UTF-8", () => {
  const random = new SeededRandom(1);
  const escaped = (bytes: Iterable<number>): string =>
    Array.from(bytes, (byte) => String.fromCodePoint(0x10fe00 + byte)).join("");
  const nested = escaped(Buffer.from(escaped([0xff])));
  const texts = ["a", "\ufeff", "\ufffd", "é", "😀", nested, escaped(Buffer.from(nested))];
  texts.push(...[0x80, 0xa9, 0xc3, 0xed, 0xa0, 0xf4, 0xff].map((byte) => escaped([byte])));
  const pieces = [
    ...texts.map((text) => [...Buffer.from(text)]),
    [0xc0, 0x80],
    [0xed, 0xa0, 0x80],
    [0xf4, 0x90, 0x80, 0x80],
  ];
  pieces.push([0xe0, 0x80, 0x80], [0xf0, 0x9f], [0x80], [0xc3], [0xff]);
  const some = <T>(list: T[]): T[] =>
    Array.from({ length: random.int(0, 4) }, () => list[random.int(0, list.length - 1)]!);
  for (let i = 0; i < 8000; i++) {
    const text = some(texts).join("");
    const bytes = some(pieces).flat();
    expect(keyFromBytes(keyToBytes(text))).toBe(text);
    expect(keyToBytes(keyFromBytes(Uint8Array.from(bytes))).join()).toBe(bytes.join());
  }
  expect(keyToBytes("é\uffff\u{10ffff}")).toEqual(new TextEncoder().encode("é\uffff\u{10ffff}"));
  expect(keyFromBytes(Uint8Array.of(0x61, 0xff, 0xc3, 0xa9, 0xc3))).toBe("a\u{10feff}é\u{10fec3}");
  expect(() => keyToBytes("\ud800")).toThrow("well-formed");
  expect(() => keyFromBytes("a" as never)).toThrow("Uint8Array");
});
