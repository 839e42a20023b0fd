import { crc32 } from "node:zlib";

// States and entries can be megabytes, and the simulation's invariant checkers hash each several times. Native code is
// faster at that than a loop.

export function hashBytes(bytes: Uint8Array): number {
  return crc32(bytes);
}

/** Whether two byte strings are the same. */
export function equalBytes(a: Uint8Array, b: Uint8Array): boolean {
  return a === b || Buffer.compare(a, b) === 0;
}

/** How many bits of a mask are set. */
export function bits(mask: number): number {
  let count = 0;
  for (let rest = mask; rest !== 0; rest &= rest - 1) count++;
  return count;
}
