// @module-tag slow
// A data directory whose users share the files but not the sockets: across Docker Desktop's bind mounts, a sandbox or a
// FUSE layer. Unless a test says otherwise, the owner runs under another kernel, and each side's sockets refuse.

import { spawnSync } from "node:child_process";
import fs, { readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import net from "node:net";
import { join } from "node:path";

import { beforeEach, expect, onTestFinished, test, vi } from "vitest";

import { realRuntime } from "../../runtime/index.js";
import { openStore } from "../../server/index.js";
import { checkUnlocked, FileWatch, nodeDisk } from "../../storage/index.js";
import { Exit } from "../../tools/cli/outside.js";
import { silentLogger } from "../../transport/index.js";
import { needs } from "../harness/platform.js";
import { scratch } from "../harness/process/nodes.js";
import { countWaits, flagsOf, OTHER_KERNEL, OUTSIDE_SANDBOX, SANDBOX } from "../harness/process/places.js";
import { PROGRAM } from "../harness/process/processes.js";
import { share, sharer } from "../harness/process/sharers.js";

const BLOCK = 'console.log("ready"); (await import("node:fs")).readSync(0, Buffer.alloc(1))';
const REFUSAL_TEXT = /on linux, .*Docker Desktop.*docker exec/;
const REFUSAL = { code: "DIRECTORY_LOCKED", message: expect.stringMatching(REFUSAL_TEXT) };

let dataDir: string;
let flags: string[];
let refusals: ReturnType<typeof vi.spyOn>;

beforeEach(() => {
  needs("linux");
  dataDir = join(scratch(), "data");
  flags = flagsOf(OTHER_KERNEL);
  const { connect } = net;
  refusals = vi.spyOn(net, "connect").mockImplementation((path, ...rest) => {
    const isForeign = typeof path === "string" && !path.includes(`lock-${process.pid}-`);
    return connect(isForeign ? PROGRAM : path, ...rest);
  });
  onTestFinished(() => refusals.mockRestore());
  // Each wait is announced, which one test checks with a logger.
  const warnings = vi.spyOn(process, "emitWarning").mockReturnValue();
  onTestFinished(() => warnings.mockRestore());
});

const pathsIn = (pattern: RegExp) =>
  readdirSync(dataDir, { recursive: true, encoding: "utf8" })
    .filter((name) => pattern.test(name))
    .map((name) => join(dataDir, name));

function failNext(operation: "readdirSync" | "writeFileSync", code: string): void {
  const spy = vi.spyOn(fs, operation).mockImplementationOnce(() => {
    throw Object.assign(new Error(code), { code });
  });
  syncBuiltinESMExports();
  onTestFinished(() => {
    spy.mockRestore();
    syncBuiltinESMExports();
  });
}

test.for([false, true])("an owner (shared: %s) answers, and every kind of contender refuses", async (shared) => {
  const code = 'await kv.put("a", "1"); console.log("ready"); await told(); console.log(await kv.increment("a"))';
  const owner = await sharer(dataDir, code, { flags, store: { shared } });
  const before = pathsIn(/lock-/);
  await expect(openStore({ dataDir })).rejects.toMatchObject({ ...REFUSAL, pid: owner.pid });
  await expect(share(dataDir)).rejects.toMatchObject(REFUSAL);
  await expect(checkUnlocked(join(dataDir, "node-1/kv"))).rejects.toMatchObject(REFUSAL);
  expect(pathsIn(/lock-/)).toEqual(before);
  owner.tell();
  expect(await owner.nextLine()).toBe("2");
});

test("the command line names the cause, and the store goes on", async () => {
  const kv = await share(dataDir);
  await kv.put("a", "1");
  const run = `const { execFile } = await import("node:child_process");
    execFile(process.execPath, ${JSON.stringify([...flags, PROGRAM, "get", "a", "--data-dir", dataDir])},
      (error, out, errors) => console.log(error?.code, JSON.stringify(errors)))`;
  const starter = await sharer(scratch(), run);
  expect(await starter.nextLine()).toMatch(/^[1-9] .*Docker Desktop/);
  expect(await kv.increment("a")).toBe(2);
});

test("an owner answers although a cleaner has removed its record", async () => {
  await sharer(dataDir, "stay()", { flags, store: { shared: false } });
  const [record] = pathsIn(/\.on-linux-other$/);
  rmSync(record);
  await expect.poll(() => pathsIn(/\.on-/), { timeout: 30_000 }).toEqual([record]);
  await expect(openStore({ dataDir })).rejects.toMatchObject(REFUSAL);
});

test.for([false, true])("after a crash under another kernel, a start (shared: %s) waits once", async (shared) => {
  await (await sharer(dataDir, 'await kv.put("a", "1"); stay()', { flags })).kill();
  const waits = countWaits(dataDir);
  const logger = { ...silentLogger, warn: vi.fn<() => void>() };
  const kv = await openStore({ dataDir, shared, logger });
  const reason = expect.stringMatching(
    /^waiting up to 4 s for process \d+ on linux to answer, because it has not released/,
  );
  expect(logger.warn).toHaveBeenCalledWith(expect.anything(), reason);
  // The wait is over when the store has opened, so it does not use up the timeout of the first call.
  expect(pathsIn(/\.ask-|-other$/)).toEqual([]);
  expect(await kv.get("a")).toBe("1");
  await kv.close();
  await (await openStore({ dataDir, shared })).close();
  expect([waits(), pathsIn(/lock-[1-9].*sock(\.(on|ask|yes).*)?$/)]).toEqual([1, []]);
});

test("workers that start together after a crash all get the store", async () => {
  await (await sharer(dataDir, "stay()", { flags })).kill();
  refusals.mockRestore();
  await Promise.all([1, 2, 3].map(() => sharer(dataDir, 'await kv.increment("n")')));
  expect(await (await share(dataDir)).get("n")).toBe("3");
});

test.for([
  ["the same kernel", () => {}],
  ["a release that writes an empty record", () => pathsIn(/\.on-/).forEach((path) => writeFileSync(path, ""))],
  ["a release that writes no record", () => pathsIn(/\.on-/).forEach((path) => rmSync(path))],
  [
    "the same kernel, whose socket an older release has removed since",
    () => {
      for (const path of pathsIn(/\.sock$/)) rmSync(path);
    },
  ],
])("a start does not wait after a crash of %s", async ([, change]) => {
  const owner = await sharer(dataDir);
  await owner.kill();
  change();
  const waits = countWaits(dataDir);
  await share(dataDir);
  expect([waits(), pathsIn(new RegExp(`lock-${owner.pid}-`))]).toEqual([0, []]);
});

const fuse = (device: number) => ({ type: "fuse", device, sockets: "refusing" }) as const;

test.for([
  ["in a sandbox", SANDBOX, OUTSIDE_SANDBOX],
  ["outside the contender's sandbox", OUTSIDE_SANDBOX, SANDBOX],
  ["in a sandbox like the contender's", SANDBOX, SANDBOX],
  ["behind a FUSE layer", fuse(51), { sockets: "refusing" }],
  ["behind another FUSE mount", fuse(51), fuse(52)],
] as const)("an owner %s answers, and goes on", async ([, there, here]) => {
  const code = 'console.log("ready"); await told(); console.log(await kv.increment("a"))';
  const owner = await sharer(dataDir, code, { flags: flagsOf(there) });
  await expect(sharer(dataDir, "", { flags: flagsOf(here) })).rejects.toThrow(REFUSAL_TEXT);
  owner.tell();
  expect(await owner.nextLine()).toBe("1");
});

test.for([
  ["a reboot", { bootId: "earlier", type: "ext4", device: 1 }, { type: "ext4" }],
  ["a crash of an owner without a boot id", { bootId: "", type: "xfs" }, { type: "xfs" }],
  ["a crash in another container", { host: "other", type: "tmpfs" }, { type: "tmpfs" }],
] as const)("a start does not wait after %s", async ([, before, after]) => {
  await (await sharer(dataDir, "stay()", { flags: flagsOf(before) })).kill();
  const waits = countWaits(dataDir);
  await sharer(dataDir, "stay()", { flags: flagsOf(after) });
  expect(waits()).toBe(0);
});

test("after a crash in a sandbox, its workers ask neither themselves nor each other", async () => {
  await (await sharer(dataDir, "stay()", { flags: flagsOf(SANDBOX) })).kill();
  const { sockets: _, ...within } = SANDBOX;
  await Promise.all([1, 2, 3].map(() => sharer(dataDir, 'await kv.increment("n")', { flags: flagsOf(within) })));
  refusals.mockRestore();
  expect(await (await share(dataDir)).get("n")).toBe("3");
});

test.for([false, true])("a start (shared: %s) names a lock that it cannot remove", async (shared) => {
  const owner = await sharer(dataDir, "stay()", { flags });
  await owner.kill();
  const before = `const { promises } = await import("node:fs");
    promises.rm = () => Promise.reject(Object.assign(new Error("ENOTSUP"), { code: "ENOTSUP" }))`;
  await expect(sharer(dataDir, "", { before, store: { shared } })).rejects.toThrow(
    new RegExp(
      `has left a lock that cannot be removed here; .* remove the file \\S+lock-${owner.pid}-.*DISK_FAILED`,
      "s",
    ),
  );
});

const contents = () => pathsIn(/wal-|snapshot-|node\.json/).map((path) => [path, readFileSync(path, "base64")]);

// The monotonic clock of a suspended machine stands still.
const SUSPEND = `const beganAt = performance.now(); ${BLOCK}; globalThis.suspendedMs = performance.now() - beganAt`;

/** Starts an owner that pauses, and tries to write once it is told to go on. */
function pausedOwner(pause: string, options: Parameters<typeof sharer>[2]) {
  const code = `await kv.put("a", "1"); ${pause};
    console.log(await kv.put("a", "late", { timeoutMs: 3000 }).then(() => "written", () => "refused"))`;
  return sharer(dataDir, code, options);
}

async function expectNoLateWrite(owner: Awaited<ReturnType<typeof sharer>>): Promise<void> {
  const before = contents();
  owner.tell();
  expect(await owner.nextLine()).toBe("refused");
  await owner.kill();
  expect(contents()).toEqual(before);
}

test.for([
  ["blocked", false, BLOCK],
  ["blocked, and shares", true, BLOCK],
  ["suspended", false, SUSPEND],
] as const)("an owner that could not answer writes nothing more (%s)", async ([, shared, pause]) => {
  const owner = await pausedOwner(pause, { flags, store: { shared } });
  const kv = await openStore({ dataDir });
  await kv.put("b", "2");
  await kv.close();
  await expectNoLateWrite(owner);
});

test("an owner in a sandbox that could not answer writes nothing more, although its socket remains", async () => {
  const owner = await pausedOwner(BLOCK, { flags: flagsOf(SANDBOX), store: { shared: false } });
  const successor = await sharer(dataDir, 'await kv.put("b", "2"); await kv.close()', {
    flags: flagsOf(OUTSIDE_SANDBOX),
  });
  await successor.ended;
  expect(pathsIn(new RegExp(`lock-${owner.pid}-`))).toEqual([expect.stringMatching(/\.sock$/)]);
  await expectNoLateWrite(owner);
});

test("an owner whose record a full disk has prevented goes on after a long pause", async () => {
  await nodeDisk.makeDirectory(dataDir);
  failNext("writeFileSync", "ENOSPC");
  onTestFinished((await nodeDisk.lock(dataDir)).release);
  expect(pathsIn(/\.on-/)).toEqual([]);
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 3100);
  await (await nodeDisk.open(join(dataDir, "wal-1.log"), "create")).close();
  expect(pathsIn(/\.on-/)).toHaveLength(1);
});

test.for([
  ["socket", null, /\.sock$/],
  ["socket", "EMFILE", /\.sock$/],
  ["record", "EMFILE", /\.on-/],
] as const)("the disk refuses every change after a takeover (no %s, listing fails with %s)", async ([, code, gone]) => {
  await nodeDisk.makeDirectory(dataDir);
  const path = join(dataDir, "wal-1.log");
  onTestFinished((await nodeDisk.lock(dataDir)).release);
  const file = await nodeDisk.open(path, "create");
  onTestFinished(() => file.close());
  await file.write(Buffer.from("first"), 0);
  for (const lock of pathsIn(gone)) rmSync(lock);
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 4000);
  if (code !== null) failNext("readdirSync", code);
  const changes = await Promise.allSettled([
    file.write(Buffer.from("late"), 0),
    file.writeSynced(Buffer.from("late"), 0),
    file.truncate(0),
    nodeDisk.open(path, "create"),
    nodeDisk.rename(path, `${path}2`),
    nodeDisk.remove(path),
  ]);
  expect(changes.map(({ reason }) => reason?.message)).toEqual(Array(6).fill(expect.stringContaining("was blocked")));
  expect(readFileSync(path, "utf8")).toBe("first");
});

test("an owner answers while the program's jobs fill the thread pool", async () => {
  const pipe = join(scratch(), "pipe");
  spawnSync("mkfifo", [pipe]);
  const code = `const fs = await import("node:fs");
    for (let i = 0; i < 4; i++) fs.open(${JSON.stringify(pipe)}, "r", () => {});
    await new Promise((resolve) => setTimeout(resolve, 1100)); stay()`;
  await sharer(dataDir, code, { flags });
  await expect(openStore({ dataDir })).rejects.toMatchObject(REFUSAL);
});

test("an owner that was taken over leaves its successor's record of leases alone", async () => {
  const code = `await kv.lock("a", { ttlMs: 6000 }); ${BLOCK};
    await new Promise((resolve) => setTimeout(resolve, 500)); console.log("awake"); stay()`;
  const owner = await sharer(dataDir, code, { flags });
  await (await share(dataDir)).lock("b", { ttlMs: 600_000 });
  owner.child.stdin.write("\n");
  await owner.nextLine();
  expect(pathsIn(/leases/).map((path) => readFileSync(path, "utf8"))).toEqual([expect.stringMatching(/^\d+ /)]);
});

test("a snapshot goes on if a cleaner has removed the lock during a long pause", async () => {
  const watch = new FileWatch(nodeDisk, realRuntime().clock);
  await watch.disk.makeDirectory(dataDir);
  onTestFinished((await watch.disk.lock(dataDir)).release);
  watch.start();
  const file = await watch.disk.open(join(dataDir, "snapshot-1.data.tmp"), "create");
  onTestFinished(() => file.close());
  for (const lock of pathsIn(/\.sock$/)) rmSync(lock);
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 4000);
  const writing = file.write(Buffer.from("late"), 0);
  await watch.check();
  expect(await writing).toBe(4);
});

test("kvraft cluster refuses a directory whose node runs under another kernel", async () => {
  await sharer(dataDir, "stay()", { flags });
  const command = [
    ...flagsOf({ ...OTHER_KERNEL, bootId: "third", host: "third" }),
    PROGRAM,
    "cluster",
    "--data-dir",
    dataDir,
  ];
  const { status, stderr } = spawnSync(process.execPath, command, { encoding: "utf8", timeout: 30_000 });
  expect([status, stderr]).toEqual([Exit.node, REFUSAL.message]);
});

test("git ignores the record", async () => {
  await share(dataDir);
  expect(pathsIn(/\.on-linux-[\da-f-]{36}$/)).toHaveLength(2);
  spawnSync("git", ["init", dataDir]);
  expect(spawnSync("git", ["status", "--short"], { cwd: dataDir, encoding: "utf8" })).toMatchObject({ stdout: "" });
});

test.for([
  ["a store", () => {}],
  ["a reader", () => checkUnlocked(join(dataDir, "node-1/kv"))],
])("after %s has taken over, the old owner's open files are out of the store", async ([, takeOver]) => {
  await (await sharer(dataDir, 'await kv.put("a", "1"); stay()', { flags, store: { shared: false } })).kill();
  // These stand for the descriptors of a stalled owner.
  const [segment] = pathsIn(/wal-\d+\.log$/);
  const descriptors = [fs.openSync(segment, "r+"), fs.openSync(join(dataDir, "node-1/node.json.tmp"), "w")];
  const nextSegment = segment.replace(/\d\.log$/, "2.log");
  writeFileSync(`${nextSegment}.tmp`, "half of a segment");

  await takeOver();
  const kv = await openStore({ dataDir });
  await kv.put("b", "2");
  await kv.close();
  for (const fd of descriptors) {
    fs.writeSync(fd, Buffer.alloc(4096, "late"), 0, 4096, 64);
    fs.closeSync(fd);
  }
  expect(() => fs.renameSync(`${nextSegment}.tmp`, nextSegment)).toThrow("ENOENT");

  const logger = { ...silentLogger, warn: vi.fn<() => void>(), error: vi.fn<() => void>() };
  await using again = await openStore({ dataDir, logger });
  expect([await again.get("a"), await again.get("b"), pathsIn(/\.taken$/)]).toEqual(["1", "2", []]);
  expect([logger.warn.mock.calls, logger.error.mock.calls]).toEqual([[], []]);
});
