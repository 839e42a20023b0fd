// Interprets the figures of statfs(2). File systems differ in the unit of their blocks, and in what they count as a
// free inode.

import type { StatsFs } from "node:fs";

/** Older versions of Node, such as 20, do not report `frsize`. */
export type FileSystemStats = Readonly<
  Pick<StatsFs, "type" | "bsize" | "blocks" | "bfree" | "bavail" | "files" | "ffree">
> & {
  readonly frsize?: number | undefined;
};

/**
 * The types of a folder that macOS shares with a Linux VM: FUSE, which includes virtiofs, and Docker Desktop's layer
 * above it.
 */
const SHARED_FOLDER_TYPES = new Set([0x65735546, 0x6a656a63]);
const SHARED_FOLDER_IO_BYTES = 1 << 20;
const SHARED_FOLDER_BLOCK_BYTES = 4096;

/** Returns the bytes that this process can still write, or Infinity if the file system has no fixed size. */
export function freeBytesOf(stats: FileSystemStats): number {
  const { bavail, bfree, blocks } = stats;
  // A tmpfs without a limit, and some file systems that use FUSE, report no blocks at all.
  if (blocks === 0) return Infinity;
  // Root goes on writing into the reserved blocks when all others are used.
  return (bavail === 0 && process.geteuid?.() === 0 ? bfree : bavail) * blockBytesOf(stats);
}

/**
 * Blocks are counted in units of `frsize`. `bsize` is only the best size for I/O, although most file systems make the
 * two equal.
 */
function blockBytesOf({ type, bsize, frsize = 0 }: FileSystemStats): number {
  if (frsize > 0) return frsize;
  return SHARED_FOLDER_TYPES.has(type) && bsize === SHARED_FOLDER_IO_BYTES ? SHARED_FOLDER_BLOCK_BYTES : bsize;
}

/**
 * Whether the file system lacks inodes although it has space. XFS and ZFS derive their free inodes from their free
 * space, so a full one reports none. Btrfs reports a total of 0.
 */
export function lacksInodes(stats: FileSystemStats): boolean {
  return stats.files > 0 && stats.ffree === 0 && freeBytesOf(stats) > 0;
}
