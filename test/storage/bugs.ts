import type { Disk, DiskFile } from "../../runtime/index.js";

/** A disk whose files are changed by `change`; everything else goes through. */
function wrapFiles(
  disk: Disk,
  change: (file: DiskFile, path: string, mode: "create" | "existing" | "read") => Partial<DiskFile>,
): Disk {
  return {
    ...disk,
    open: async (path, mode) => {
      const file = await disk.open(path, mode);
      return { ...file, ...change(file, path, mode) };
    },
  };
}

const nothing = (): Promise<void> => Promise.resolve();

/** Not a bug: a disk with synced writes, as on Linux. */
export const writesAndSyncsAtOnce = (disk: Disk): Disk =>
  wrapFiles(disk, (file) => ({
    writeSynced: async (bytes, position) => {
      const count = await file.write(bytes, position);
      await file.sync();
      return count;
    },
  }));

export const ackBeforeSync = (disk: Disk): Disk =>
  wrapFiles(disk, (file) => ({
    sync: () => {
      file.sync().catch(() => {});
      return nothing();
    },
  }));

export const noDirectorySync = (disk: Disk): Disk => ({ ...disk, syncDirectory: nothing });

/** Truncation has no effect, and new records follow the bytes that it should have removed. */
export const appendAfterTornTail = (disk: Disk): Disk =>
  wrapFiles(disk, (file, path) => {
    let shift = 0;
    return {
      write: (bytes, position) => file.write(bytes, position + shift),
      truncate: async (to) => {
        shift = (await disk.read(path)).length - to;
      },
    };
  });

/** A new file is renamed without having been synced. */
export const renameBeforeSync = (disk: Disk): Disk => {
  const unnamed = new Set<string>();
  return {
    ...wrapFiles(disk, (file, path, mode) => {
      if (mode === "create") unnamed.add(path);
      return { sync: () => (unnamed.has(path) ? nothing() : file.sync()) };
    }),
    rename: async (from, to) => {
      await disk.rename(from, to);
      unnamed.delete(from);
    },
  };
};

export const tailOverwritten = (disk: Disk): Disk => wrapFiles(disk, () => ({ truncate: nothing }));

export const failedSyncRetried = (disk: Disk): Disk =>
  wrapFiles(disk, (file) => ({ sync: () => file.sync().catch(() => file.sync()) }));

/** What was read counts as durable at once, though the process that wrote it may have died before its sync. */
export const noSyncOfWhatWasRead = (disk: Disk): Disk =>
  wrapFiles(disk, (file, _path, mode) => {
    let isFirst = mode === "existing";
    return {
      sync: () => {
        const skip = isFirst;
        isFirst = false;
        return skip ? nothing() : file.sync();
      },
    };
  });

/** What was read is synced, but not written again: after a failed sync that brings nothing to the disk. */
export const noRewriteOfWhatWasRead = (disk: Disk): Disk =>
  wrapFiles(disk, (file, _path, mode) => {
    let isFirst = mode === "existing";
    return {
      write: (bytes, position) => (isFirst ? Promise.resolve(bytes.length) : file.write(bytes, position)),
      sync: () => {
        isFirst = false;
        return file.sync();
      },
    };
  });

/** A checksum that accepts everything. */
export const noChecksum = (): number => 0;
