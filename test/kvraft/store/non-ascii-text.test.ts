// @module-tag slow
// Encoders take other paths for long text, depending on the width of its characters and on the version of Node.

import { describe, expect, test } from "vitest";

import { KvStore, OpKind } from "../../../kvraft/internal.js";
import { decode, encode, SeededRandom } from "../../../runtime/index.js";
import { NO_LIMITS } from "../../../service/internal.js";
import { SEED } from "../../harness/runner/depth.js";

const CONTEXT = { rules: 3, limits: NO_LIMITS };

const ALPHABETS = {
  French: "eé",
  Russian: "Жизнь",
  Chinese: "漢字",
  emoji: "😀𐀀",
  "the ends of UTF-8's ranges": "\u0001\u007f\u0080\u00ff\u0100\u07ff\u0800\uffff\u{10000}\u{10ffff}",
};

/** Returns texts of many lengths, on both sides of the size from which the store holds text as bytes. */
function textsOf(alphabet) {
  const random = new SeededRandom(SEED);
  const letters = Array.from(alphabet);
  const anyLetter = () => letters[random.int(0, letters.length - 1)];
  return Array.from({ length: 200 }, (_, i) => Array.from({ length: 1 + 11 * i }, anyLetter).join(""));
}

function restored(store) {
  const copy = new KvStore();
  void copy.restore(Array.from(store.snapshot(), (chunk) => new Uint8Array(chunk)));
  return copy;
}

describe.each(Object.entries(ALPHABETS))("text in %s", (_, alphabet) => {
  test.each([
    ["a put", OpKind.put, ""],
    ["an append to short text", OpKind.append, "x"],
    ["an append to long text", OpKind.append, "x".repeat(2000)],
  ])("is whole after %s, and after a snapshot", (_, kind, start) => {
    const texts = textsOf(alphabet);
    const store = new KvStore();
    for (const [i, text] of texts.entries()) {
      store.apply([OpKind.put, `k${i}`, start], CONTEXT);
      store.apply(decode(encode([kind, `k${i}`, text])), CONTEXT);
    }
    for (const each of [store, restored(store)]) {
      const damaged = texts.filter((text, i) => each.query(`k${i}`)[0] !== start + text);
      expect(damaged.map((text) => text.length)).toEqual([]);
    }
  });
});
