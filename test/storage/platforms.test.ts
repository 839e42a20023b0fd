// @module-tag slow

import cluster from "node:cluster";
import { once } from "node:events";
import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { connect, createServer } from "node:net";
import { join } from "node:path";

import { describe, expect, onTestFinished, test, vi } from "vitest";

import { openStore } from "../../server/index.js";
import { Directory, nodeDisk, openStorage } from "../../storage/index.js";
import { writeBackupFile } from "../../tools/cli/backup/files.js";
import { needs, pretendPlatform } from "../harness/platform.js";
import { scratch } from "../harness/process/nodes.js";

const OTHER = "lock-4242-0123456789ab.sock";

/**
 * Makes a long directory with spaces the working directory. There, Linux takes a pipe's name for that of a socket file.
 */
function enterLongDirectory(): string {
  const directory = join(scratch(), "My Projects", "é".repeat(70));
  fs.mkdirSync(directory, { recursive: true });
  const before = process.cwd();
  process.chdir(directory);
  onTestFinished(() => process.chdir(before));
  return directory;
}

describe.each(["linux", "darwin", "win32"] as const)("the directory lock on %s", (platform) => {
  function pretend(): void {
    if (platform !== "win32") needs(platform === "linux" ? "linux" : "sockets");
    pretendPlatform(platform);
  }

  test("admits one owner of a long path with spaces, and removes a dead owner's name", async () => {
    pretend();
    const dir = enterLongDirectory();
    fs.writeFileSync(OTHER, "");
    // macOS answers ENOTSOCK for a plain file, whereas a dead owner leaves a socket.
    if (platform !== "win32") await leaveDeadSocket(OTHER);
    const owner = await openStorage({ dir });
    await expect(openStorage({ dir: "." })).rejects.toMatchObject({ code: "DIRECTORY_LOCKED", pid: process.pid });
    await owner.close();
    expect(fs.readdirSync(dir).filter((name) => name.includes("lock"))).toEqual([]);
    await (await openStorage({ dir })).close();
  });

  test("is held by a worker of node:cluster itself", async () => {
    pretend();
    const dir = enterLongDirectory();
    Object.assign(cluster, { isPrimary: false });
    onTestFinished(() => void Object.assign(cluster, { isPrimary: true }));
    const lock = await nodeDisk.lock(dir);
    await expect(nodeDisk.lock(dir)).rejects.toMatchObject({ code: "DIRECTORY_LOCKED" });
    await lock.release();
  });

  test("is seen by, and sees, a process that follows the same names", async () => {
    pretend();
    const dir = enterLongDirectory();
    // Earlier releases use these names on Linux and macOS.
    const prefix = platform === "win32" ? "\\\\.\\pipe\\kvraft-" : "./";
    const lock = await nodeDisk.lock(dir);
    const name = fs.readdirSync(dir).find((each) => /^lock-\d+-[0-9a-f]{12}\.sock$/.test(each));
    const socket = connect(`${prefix}${name}`);
    await once(socket, "connect");
    socket.destroy();
    await lock.release();
    const other = createServer((each) => each.destroy()).listen(prefix + OTHER);
    await once(other, "listening");
    if (platform === "win32") fs.writeFileSync(OTHER, "");
    await expect(nodeDisk.lock(dir)).rejects.toMatchObject({ code: "DIRECTORY_LOCKED", pid: 4242 });
    await once(other.close(), "close");
  });
});

async function leaveDeadSocket(name: string): Promise<void> {
  const server = createServer().listen("./listening");
  await once(server, "listening");
  fs.renameSync("listening", name);
  await once(server.close(), "close");
}

test("on macOS the lock leaves nothing in the temporary directory, and copes with a long one", async () => {
  needs("sockets");
  pretendPlatform("darwin");
  const dir = enterLongDirectory();
  const short = fs.mkdtempSync("/tmp/kvraft-");
  onTestFinished(() => {
    vi.unstubAllEnvs();
    fs.rmSync(short, { recursive: true });
  });
  for (const temporary of [short, dir]) {
    vi.stubEnv("TMPDIR", temporary);
    await (await nodeDisk.lock(dir)).release();
    expect(fs.readdirSync(temporary)).toEqual([]);
  }
});

/** Makes the next calls of a file operation fail with these codes. */
function failNext(operation: "rename" | "unlink" | "open" | "readFile" | "fsync", ...codes: string[]): void {
  const spy = vi.spyOn(fs, operation);
  for (const code of codes) {
    spy.mockImplementationOnce((...args: unknown[]) => {
      (args.at(-1) as (error: Error) => void)(Object.assign(new Error(code), { code }));
    });
  }
  syncBuiltinESMExports();
  onTestFinished(() => {
    spy.mockRestore();
    syncBuiltinESMExports();
  });
}

test("only on Windows, a file that another program has open is renamed and removed a moment later", async () => {
  const dir = scratch();
  const from = join(dir, "a");
  const to = join(dir, "b");
  fs.writeFileSync(from, "");
  pretendPlatform("linux");
  failNext("rename", "EPERM", "EPERM", "EBUSY", "EACCES");
  await expect(nodeDisk.rename(from, to)).rejects.toMatchObject({ code: "EPERM" });
  pretendPlatform("win32");
  await nodeDisk.rename(from, to);
  failNext("unlink", "EIO", "EBUSY");
  const directory = new Directory(dir, nodeDisk);
  await expect(directory.removeNow(["b"])).rejects.toMatchObject({ code: "EIO" });
  await directory.removeNow(["b"]);
  expect(fs.readdirSync(dir)).toEqual([]);
});

test("on Windows, a file that another program does not share is opened and read a moment later", async () => {
  const path = join(scratch(), "a");
  fs.writeFileSync(path, "text");
  pretendPlatform("win32");
  failNext("open", "EBUSY", "EBUSY");
  await (await nodeDisk.open(path, "existing")).close();
  failNext("readFile", "EBUSY");
  expect(String(await nodeDisk.read(path))).toBe("text");
});

test("on Windows a directory that cannot be flushed is no error, but a missing one is", async () => {
  const dir = scratch();
  pretendPlatform("win32");
  await nodeDisk.syncDirectory(dir);
  await expect(nodeDisk.syncDirectory(join(dir, "missing"))).rejects.toMatchObject({ code: "ENOENT" });
});

test("a folder that cannot be synced is blamed on its file system, by a store and by a backup", async () => {
  const dir = scratch();
  pretendPlatform("linux");
  const blamed = /the file system cannot sync a directory/;
  failNext("fsync", "EINVAL", "EINVAL");
  await expect(openStore({ dataDir: join(dir, "data") })).rejects.toThrow(blamed);
  await expect(writeBackupFile(join(dir, "kv.backup"), [new Uint8Array(1)])).rejects.toThrow(blamed);
});
