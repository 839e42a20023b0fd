import fs from "node:fs/promises";
import { syncBuiltinESMExports } from "node:module";
import { Server } from "node:net";

import { describe, expect, onTestFinished, test, vi } from "vitest";

import type { Disk } from "../../runtime/index.js";
import { diagnose } from "../../storage/directory/diagnosis.js";
import { freeBytesOf, type FileSystemStats } from "../../storage/directory/free-space.js";
import { DiskFailedError, DiskFullError, nodeDisk, openStorage, Reserve } from "../../storage/index.js";
import { needs } from "../harness/platform.js";
import { scratch } from "../harness/process/nodes.js";

const errorWith = (code: string, path?: string) => Object.assign(new Error(code), { code, path });

test("a denied access names the owner that is in the way", async () => {
  needs("modes");
  const dir = scratch();
  const owner = process.geteuid!();
  const spy = vi.spyOn(process, "geteuid").mockReturnValue(owner + 1);
  onTestFinished(() => spy.mockRestore());
  const error = errorWith("EACCES", `${dir}/node-1/node.json`);
  await diagnose(error);
  expect(new DiskFailedError(dir, error).message).toContain(
    `${dir} belongs to uid ${owner}, and this process runs as uid ${owner + 1}`,
  );
});

test("a file that more space cannot help fails, although the reserve is refilled", async () => {
  const disk = Object.create(nodeDisk);
  const reserve = new Reserve(scratch(), disk);
  onTestFinished(() => reserve.close());
  await reserve.fill(1 << 16);
  disk.open = () => reserve.fill(1 << 16).then(() => Promise.reject(errorWith("EDQUOT")));
  await expect(reserve.disk.open("snapshot", "create")).rejects.toMatchObject({ code: "EDQUOT" });
});

const KIB = 1 << 10;
const MIB = 1 << 20;
const EXT4 = { type: 0xef53, bsize: 4096, frsize: 4096, blocks: 250_000, files: 65_536 };
const XFS = { type: 0x58465342, bsize: 4096, frsize: 4096, blocks: 250_000 };
const ZFS = { type: 0x2fc12fc1, bsize: 128 * KIB, frsize: 128 * KIB, blocks: 8000 };
const TMPFS = { type: 0x01021994, bsize: 4096, frsize: 4096, blocks: 250_000, files: 500 };
const VIRTIOFS = { type: 0x65735546, bsize: MIB, frsize: 4096, blocks: 250_000, files: 1e6 };
const NFS = { type: 0x6969, bsize: MIB, frsize: MIB, blocks: 1000, files: 65_536 };
const BTRFS = { type: 0x9123683e, bsize: 4096, frsize: 4096, blocks: 250_000, files: 0 };
const free = (blocks: number, ffree: number) => ({ bfree: blocks, bavail: blocks, ffree });

/** Each row has the figures of statfs, the free bytes of an ordinary user, and what ENOSPC then means. */
const FILE_SYSTEMS: [string, FileSystemStats, number, "space" | "inodes"][] = [
  // ext4_statfs: the inodes are a fixed table, and `bavail` leaves out the blocks that are reserved for root.
  ["ext4", { ...EXT4, bfree: 38_100, bavail: 25_600, ffree: 60_000 }, 100 * MIB, "space"],
  ["ext4, full", { ...EXT4, bfree: 12_500, bavail: 0, ffree: 60_000 }, 0, "space"],
  ["ext4 without inodes", { ...EXT4, bfree: 38_100, bavail: 25_600, ffree: 0 }, 100 * MIB, "inodes"],
  // xfs_fs_statfs: each free block counts as the inodes that it could hold, up to the limit that `imaxpct` sets.
  ["XFS", { ...XFS, files: 64 + 8 * 25_600, ...free(25_600, 8 * 25_600) }, 100 * MIB, "space"],
  ["XFS, full", { ...XFS, files: 64, ...free(0, 0) }, 0, "space"],
  ["XFS at its limit of inodes", { ...XFS, files: 500_000, ...free(25_600, 0) }, 100 * MIB, "inodes"],
  // zfs_statvfs: a block has the record size, and every 512 free bytes count as an inode.
  ["ZFS", { ...ZFS, files: 20 + 256 * 800, ...free(800, 256 * 800) }, 100 * MIB, "space"],
  ["ZFS with less than a record free", { ...ZFS, files: 28, ...free(0, 8) }, 0, "space"],
  ["ZFS, full", { ...ZFS, files: 20, ...free(0, 0) }, 0, "space"],
  // shmem_statfs: the figures of a limit that is not set are 0.
  ["tmpfs", { ...TMPFS, ...free(25_600, 400) }, 100 * MIB, "space"],
  ["tmpfs, full", { ...TMPFS, ...free(0, 400) }, 0, "space"],
  ["tmpfs without inodes", { ...TMPFS, ...free(25_600, 0) }, 100 * MIB, "inodes"],
  ["tmpfs without limits", { ...TMPFS, blocks: 0, files: 0, ...free(0, 0) }, Infinity, "space"],
  ["tmpfs that limits only inodes", { ...TMPFS, blocks: 0, ...free(0, 0) }, Infinity, "inodes"],
  // virtiofs passes on the figures of its host. On macOS, the size for I/O is 256 blocks.
  ["virtiofs on macOS", { ...VIRTIOFS, ...free(25_600, 1e5) }, 100 * MIB, "space"],
  ["virtiofs on macOS, full", { ...VIRTIOFS, ...free(0, 0) }, 0, "space"],
  ["virtiofs in Docker Desktop", { ...VIRTIOFS, type: 0x6a656a63, ...free(25_600, 1e5) }, 100 * MIB, "space"],
  ["virtiofs on ZFS", { ...VIRTIOFS, ...ZFS, type: VIRTIOFS.type, ...free(800, 1e5) }, 100 * MIB, "space"],
  ["NFS", { ...NFS, ...free(100, 60_000) }, 100 * MIB, "space"],
  ["Btrfs", { ...BTRFS, ...free(25_600, 0) }, 100 * MIB, "space"],
];

/** The calls of a disk that need space for a directory entry or an inode. */
const CHANGES = ["open", "makeDirectory", "rename", "remove", "lock"] satisfies (keyof Disk)[];

function runAs(uid: number): void {
  needs("modes");
  const spy = vi.spyOn(process, "geteuid").mockReturnValue(uid);
  onTestFinished(() => spy.mockRestore());
}

describe.each(FILE_SYSTEMS)("%s", (_, stats, freeBytes, lack) => {
  async function diagnosedError(): Promise<Error> {
    const error = errorWith("ENOSPC", "/data/snapshot");
    const statfs = vi.spyOn(fs, "statfs").mockResolvedValue(stats);
    syncBuiltinESMExports();
    await diagnose(error);
    statfs.mockRestore();
    syncBuiltinESMExports();
    return error;
  }

  test("has the right free space, also if Node reports no frsize", () => {
    runAs(1000);
    expect([stats, { ...stats, frsize: undefined }].map(freeBytesOf)).toEqual([freeBytes, freeBytes]);
  });

  test(`reports ENOSPC as a lack of ${lack}, and gets space from the reserve either way`, async () => {
    const error = await diagnosedError();
    expect(new DiskFullError("/data", error).message).toContain(lack === "space" ? "no space" : "no free inodes");
    const file = { size: async () => MIB, truncate: async () => {}, sync: async () => {} };
    for (const change of CHANGES) {
      const disk = Object.assign(Object.create(nodeDisk), { open: async () => file });
      const reserve = new Reserve("/data", disk);
      await reserve.load();
      disk[change] = () => (reserve.bytes < MIB ? Promise.resolve(file) : Promise.reject(error));
      await expect(reserve.disk[change]("/data/snapshot", "create" as never), change).resolves.toBeDefined();
    }
  });
});

test("root can use the reserved blocks once the others are gone", () => {
  runAs(0);
  expect(freeBytesOf({ ...EXT4, bfree: 256, bavail: 0, ffree: 60_000 })).toBe(MIB);
});

test("a lock that finds no space gets it from the reserve, and otherwise reports a full disk", async () => {
  const dir = scratch();
  const reserve = new Reserve(dir, nodeDisk);
  onTestFinished(() => reserve.close());
  await reserve.fill(64 * KIB);
  const listen = vi.spyOn(Server.prototype, "listen");
  onTestFinished(() => listen.mockRestore());
  function refuse(this: Server): Server {
    process.nextTick(() => this.emit("error", errorWith("ENOSPC")));
    return this;
  }

  listen.mockImplementationOnce(refuse);
  await expect(openStorage({ dir: `${dir}/kv` })).rejects.toMatchObject({ code: "DISK_FULL" });
  listen.mockImplementationOnce(refuse);
  await (await openStorage({ dir: `${dir}/kv`, disk: reserve.disk })).close();
  expect(reserve.bytes).toBeLessThan(64 * KIB);
});
