import * as fc from "fast-check";

import { encode } from "../../runtime/index.js";
import { plainData } from "./plain-data.js";

/**
 * Pieces of MessagePack that fit together more often than random bytes do, with what msgpackr adds to it: references,
 * bundled strings, records, and lengths that reach beyond the end.
 */
const pieces = ((): fc.Arbitrary<readonly number[]> => {
  const letters = fc.array(fc.integer({ min: 97, max: 122 }), { maxLength: 5 });
  const extension = fc.constantFrom(...Buffer.from("bbbbiprest"), 0, 0xff);
  return fc.oneof(
    fc.nat(127).map((value) => [value]),
    fc.integer({ min: 0x80, max: 0x94 }).map((token) => [token]),
    letters.map((text) => [0xa0 + text.length, ...text]),
    fc.tuple(fc.constantFrom(0xc4, 0xd9), fc.nat(255)),
    fc.integer({ min: 0xc0, max: 0xdf }).map((token) => [token]),
    fc.tuple(fc.constant(0xd4), extension, fc.nat(63)),
    fc.tuple(extension, fc.nat(40)).map(([type, content]) => [0xd6, type, 0, 0, 0, content]),
  );
})();

const foreign = fc.array(pieces, { minLength: 1, maxLength: 10 }).map((parts) => parts.flat());

/** A valid encoding in which some fragments were inserted or substituted. */
const mixed = fc
  .tuple(plainData, fc.array(pieces, { minLength: 1, maxLength: 3 }), fc.nat(400), fc.nat(6))
  .map(([value, parts, place, removed]) => {
    const bytes = [...encode(value)];
    return bytes.toSpliced(place % (bytes.length + 1), removed, ...parts.flat());
  });

/** Numbers and a text that reaches beyond the end, in a bundle of strings: that tells msgpackr where it has stopped. */
const bundled = fc
  .tuple(fc.array(fc.nat(127), { maxLength: 10 }), fc.nat(255), fc.integer({ min: -2, max: 2 }))
  .map(([numbers, length, error]) => {
    const body = [0x91 + numbers.length, ...numbers, 0xd9, length];
    return [0xd6, 0x62, 0, 0, 0, 4 + body.length + error, ...body, 0xa0, 0xa0];
  });

/** Hostile input from a sender who knows our messages, MessagePack and msgpackr. */
export const strangeBytes = fc.oneof(foreign, mixed, bundled).map((bytes) => Uint8Array.from(bytes));
