// Reads files in spite of unreadable sectors, so that salvage.ts can save the rest of a damaged log. Such a sector
// reads as bytes that fail every checksum.

import type { Disk, DiskFile } from "../../runtime/index.js";
import { isUnreadable } from "../errors.js";

const SECTOR_BYTES = 4096;
const FILLER = 0xff;

/**
 * Returns a disk for reading. `onUnreadable` is called with the file and the offset of each sector that it has
 * replaced.
 */
export function skippingBadSectors(disk: Disk, onUnreadable: (path: string, offset: number) => void): Disk {
  const open: Disk["open"] = async (path, mode) => {
    const file = await disk.open(path, mode);
    const read: DiskFile["read"] = (at, length) => readAround(file, at, length, (offset) => onUnreadable(path, offset));
    return overriding(file, { read });
  };
  const read: Disk["read"] = (path) =>
    disk.read(path).catch(async (error: unknown) => {
      if (!isUnreadable(error)) throw error;
      const file = await open(path, "read");
      try {
        return await file.read(0, await file.size());
      } finally {
        await file.close();
      }
    });
  return overriding(disk, { open, read });
}

/** Bisects a range that fails, because each failed read may take the disk seconds. */
async function readAround(
  file: DiskFile,
  position: number,
  length: number,
  onUnreadable: (offset: number) => void,
): Promise<Uint8Array> {
  try {
    return await file.read(position, length);
  } catch (error) {
    if (!isUnreadable(error)) throw error;
  }
  const end = Math.min(position + length, await file.size());
  const first = Math.floor(position / SECTOR_BYTES);
  const sectors = Math.ceil(end / SECTOR_BYTES) - first;
  if (sectors <= 1) {
    onUnreadable(position);
    return new Uint8Array(Math.max(0, end - position)).fill(FILLER);
  }
  const middle = (first + (sectors >> 1)) * SECTOR_BYTES;
  const lower = await readAround(file, position, middle - position, onUnreadable);
  return Buffer.concat([lower, await readAround(file, middle, end - middle, onUnreadable)]);
}

/** Returns `base` with some other methods. The rest stay bound to it, because they use its private fields. */
function overriding<T extends object>(base: T, methods: Partial<T>): T {
  return new Proxy(base, {
    get: (_, name) => {
      const found: unknown = Reflect.get(name in methods ? methods : base, name);
      return typeof found === "function" ? found.bind(base) : found;
    },
  });
}
