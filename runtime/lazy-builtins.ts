// Functions of Node's modules that are slow to load, and that many programs never use. Each loads its module when
// called.

export function isIP(text: string): number {
  return process.getBuiltinModule("node:net").isIP(text);
}

export function crc32(data: string | Uint8Array, start?: number): number {
  return process.getBuiltinModule("node:zlib").crc32(data, start);
}
