// The rule by which a seed picks among the variants of a test. It imports nothing of the project, so that
// .ci/variants.mjs can load it without a build.

import { createHash } from "node:crypto";

/** Of a matrix with more variants than this, a test runs two instead of one. */
const SMALL_MATRIX = 4;

/**
 * Returns one or two of the variants, in their order. This is rendezvous hashing: the names with the lowest hashes win.
 * So a new variant, such as a new release, changes only the picks that it wins itself.
 *
 * @param nameOf Returns a name that has both the test and the variant in it.
 */
export function pick<T>(seed: number, variants: readonly T[], nameOf: (variant: T) => string): T[] {
  const hashOf = (variant: T): number =>
    createHash("sha256")
      .update(`${seed} ${nameOf(variant)}`)
      .digest()
      .readUInt32BE();
  const ranked = variants.toSorted((a, b) => hashOf(a) - hashOf(b));
  const winners = ranked.slice(0, variants.length > SMALL_MATRIX ? 2 : 1);
  return variants.filter((variant) => winners.includes(variant));
}
