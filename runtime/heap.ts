const MIB = 1 << 20;
/** The largest default young generation of Node 20 to 26. V8 does not report its size. */
const MAX_YOUNG_BYTES = 192 * MIB;

/**
 * Returns the size of V8's old generation, where all lasting data must fit, or a little less. `limit` includes the young generation,
 * which can be larger than a small old one. Of several flags the last counts.
 */
export function oldGenerationBytes(limit: number, flags: string): number {
  if (/--max[-_]old[-_]space[-_]size[-_]percentage/.test(flags)) return Math.max(limit - MAX_YOUNG_BYTES, limit / 4);
  const [, mebibytes] = [...flags.matchAll(/--max[-_]old[-_]space[-_]size=(\d+)/g)].at(-1) ?? [];
  const given = Number(mebibytes) * MIB;
  // Without a flag, V8 sizes the young generation in proportion to the heap.
  return given > 0 && given < limit ? given : limit - Math.min(MAX_YOUNG_BYTES, limit / 4);
}
