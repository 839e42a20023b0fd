// Stands in for node:zlib and runtime/lazy-builtins.ts in the visualizer's page, which runs the simulator in a browser.

const TABLE = Uint32Array.from({ length: 256 }, (_, byte) => {
  let value = byte;
  for (let bit = 0; bit < 8; bit++) value = value & 1 ? (value >>> 1) ^ 0xedb88320 : value >>> 1;
  return value;
});

/** Computes the same checksum as `crc32` of node:zlib. */
export function crc32(data: Uint8Array, start = 0): number {
  let crc = ~start;
  for (const byte of data) crc = (crc >>> 8) ^ (TABLE[(crc ^ byte) & 0xff] as number);
  return ~crc >>> 0;
}

export const isNativePromise = (value: unknown): boolean => value instanceof Promise;
