// Keys and values of every kind. Encoders and the store take other paths by a text's size and its characters' width.
import type { Random } from "../../runtime/index.js";

const ALPHABETS = [
  "abc/ ",
  "eé",
  "Жизнь",
  "سلام",
  "漢字",
  "😀𐀀",
  "\0a",
  "aéЖ漢😀\0\ufeff\ufffd",
  "\u007f\u0080\u00ff\u0100\u07ff\u0800\ud7ff\ue000\uffff\u{10000}\u{10ffff}",
].map((letters) => Array.from(letters));

/** The sizes up to which the store hints, copies and packs a key. */
const KEY_THRESHOLDS = [128, 160, 512];
/** The sizes of an array on the heap, the smallest page, long text, a record, a slab, a page and snapshots' chunks. */
const VALUE_THRESHOLDS = [64, 256, 1024, 2048, 8192, 16 << 10, 128 << 10, 224 << 10, 256 << 10];
/** Leaves out the chunks of snapshots, which would slow most tests down. */
const DEFAULT_MAX_BYTES = 20_000;

export const pick = <T>(random: Random, list: readonly T[]): T => list[random.int(0, list.length - 1)]!;

/** Returns a small size, or one near a threshold. The wider spread is for thresholds that count a header too. */
function randomSize(random: Random, thresholds: readonly number[], maxBytes: number): number {
  const reachable = thresholds.filter((bytes) => bytes <= maxBytes);
  if (reachable.length === 0 || random.next() < 0.5) return random.int(0, Math.min(12, maxBytes));
  const spread = pick(random, [1, 48]);
  return Math.min(maxBytes, pick(random, reachable) + random.int(-spread, spread));
}

/** Returns well-formed text of exactly `bytes` bytes in UTF-8. */
export function textOfSize(random: Random, bytes: number): string {
  const letters = pick(random, ALPHABETS);
  const phrase = Array.from({ length: 7 }, () => pick(random, letters));
  const phraseBytes = Buffer.byteLength(phrase.join(""));
  let text = phrase.join("").repeat(Math.floor(bytes / phraseBytes));
  let missing = bytes % phraseBytes;
  for (const letter of phrase) {
    if (Buffer.byteLength(letter) > missing) break;
    text += letter;
    missing -= Buffer.byteLength(letter);
  }
  return "x".repeat(missing) + text;
}

/** Returns a key that is not empty. */
export function randomKey(random: Random, maxBytes = DEFAULT_MAX_BYTES): string {
  return textOfSize(random, Math.max(1, randomSize(random, KEY_THRESHOLDS, maxBytes)));
}

export function randomText(random: Random, maxBytes = DEFAULT_MAX_BYTES): string {
  return textOfSize(random, randomSize(random, VALUE_THRESHOLDS, maxBytes));
}

export function randomBytes(random: Random, maxBytes = DEFAULT_MAX_BYTES): Uint8Array {
  const phrase = Uint8Array.from({ length: 13 }, () => pick(random, [0, 255, random.int(0, 255)]));
  return new Uint8Array(Buffer.alloc(randomSize(random, VALUE_THRESHOLDS, maxBytes), phrase));
}

export function randomValue(random: Random, maxBytes = DEFAULT_MAX_BYTES): string | Uint8Array {
  return random.next() < 0.8 ? randomText(random, maxBytes) : randomBytes(random, maxBytes);
}
