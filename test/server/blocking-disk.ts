// A slow write to the real disk outlasts the short election timeouts of tests, and then costs a leader its term. This
// disk writes real files with synchronous calls, so a slow write stalls the process, and `stallFreeRuntime` leaves that
// time out.
import * as fs from "node:fs";

import type { Disk, DiskFile } from "../../runtime/index.js";
import { nodeDisk } from "../../storage/index.js";

const FLAGS = { create: "w+", existing: "r+", read: "r" } as const;

function fileOf(fd: number): DiskFile {
  return {
    size: async () => fs.fstatSync(fd).size,
    async read(position, length) {
      const bytes = new Uint8Array(length);
      return bytes.subarray(0, fs.readSync(fd, bytes, 0, length, position));
    },
    write: async (bytes, position) => fs.writeSync(fd, bytes, 0, bytes.length, position),
    sync: async () => {},
    truncate: async (size) => fs.ftruncateSync(fd, size),
    close: async () => fs.closeSync(fd),
  };
}

/**
 * For nodes in the test's own process whose leader must not change. It flushes nothing, because the page cache outlives
 * them.
 */
export const blockingDisk: Disk = {
  makeDirectory: (path, isPrivate) => nodeDisk.makeDirectory(path, isPrivate),
  list: async (directory) => fs.readdirSync(directory),
  read: async (path) => fs.readFileSync(path),
  open: async (path, mode) => fileOf(fs.openSync(path, FLAGS[mode], 0o600)),
  rename: async (from, to) => fs.renameSync(from, to),
  remove: async (path) => fs.unlinkSync(path),
  syncDirectory: async () => {},
  freeBytes: (directory) => nodeDisk.freeBytes!(directory),
  lock: (directory) => nodeDisk.lock(directory),
};
