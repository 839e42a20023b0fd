// The entry point for the consensus engines: what they need from any storage, and the labs' storage in memory. Unlike
// index.ts, it loads no code for disks.

export { extendChecksum } from "./checksum.js";
export { sizeOf } from "./contents.js";
export { DiskFullError } from "./errors.js";
export { PagedBytes, type ChunkWrite, type IncomingChunk } from "./paging.js";
export { Persister } from "./persister.js";
export * from "./types.js";
