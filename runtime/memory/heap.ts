// Works out how much of V8's heap can hold lasting data, from V8's reported limit and Node's flags, such as
// --max-old-space-size. heap-guard.ts uses this to notice a state that does not fit.

import { KvraftError } from "../errors.js";

const MIB = 1 << 20;
/** The largest default young generation of Node 20 to 26. V8 does not report its size. */
const MAX_YOUNG_BYTES = 192 * MIB;
const PERCENTAGE_FLAG = /--max[-_]old[-_]space[-_]size[-_]percentage/;
const OLD_SPACE_FLAG = /--max[-_]old[-_]space[-_]size=(\d+)/g;
const SEMI_SPACE_FLAG = /--max[-_]semi[-_]space[-_]size=(\d+)/g;
/** V8's young generation takes this many times the size that --max-semi-space-size gives. */
const SEMI_SPACES = 3;

/**
 * Returns the size of V8's old generation, where all lasting data must fit, or a little less. `limit` includes the
 * young generation, which can be larger than a small old one.
 */
export function oldGenerationBytes(limit: number, flags: string): number {
  // Without a flag, V8 sizes the young generation in proportion to the heap.
  const defaultYoung = Math.min(MAX_YOUNG_BYTES, limit * (PERCENTAGE_FLAG.test(flags) ? 3 / 4 : 1 / 4));
  return requestedOldBytes(limit, flags) ?? limit - Math.max(defaultYoung, requestedYoungBytes(limit, flags));
}

/**
 * Returns the exact size of the old generation if a flag gives it. A size far below `limit` is not in force: the
 * program has changed NODE_OPTIONS after its start, for example by loading a .env file.
 */
export function flaggedOldBytes(limit: number, flags: string): number | undefined {
  const requested = requestedOldBytes(limit, flags);
  if (requested === undefined) return undefined;
  return limit - requested <= MAX_YOUNG_BYTES || requestedYoungBytes(limit, flags) > 0 ? requested : undefined;
}

function requestedOldBytes(limit: number, flags: string): number | undefined {
  const given = bytesOfFlag(OLD_SPACE_FLAG, flags);
  return given > 0 && given < limit && !PERCENTAGE_FLAG.test(flags) ? given : undefined;
}

/** Returns 0 unless a flag gives the size. V8 rounds a semi-space up to a power of two. */
function requestedYoungBytes(limit: number, flags: string): number {
  const given = SEMI_SPACES * 2 ** Math.ceil(Math.log2(bytesOfFlag(SEMI_SPACE_FLAG, flags)));
  return given < limit ? given : 0;
}

/** Returns the size that the last such flag gives in MiB, or 0 if there is none. */
function bytesOfFlag(pattern: RegExp, flags: string): number {
  const [, mebibytes = 0] = [...flags.matchAll(pattern)].at(-1) ?? [];
  return Number(mebibytes) * MIB;
}

/** The state that is being loaded does not fit into V8's heap. Code `HEAP_TOO_SMALL`. */
export class HeapTooSmallError extends KvraftError {
  static override kvraftName = "HeapTooSmallError";

  constructor(heapBytes: number) {
    const mebibytes = Math.round(heapBytes / MIB);
    const what = `the data does not fit into this process's heap of ${mebibytes} MiB; nothing is lost`;
    const example = `NODE_OPTIONS=--max-old-space-size=${4 * mebibytes}`;
    super("HEAP_TOO_SMALL", `${what}; run it again with a larger heap, for example with ${example}`);
  }
}
