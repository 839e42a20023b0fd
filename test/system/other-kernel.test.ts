// @module-tag slow
// A data directory that two kernels share, as a bind mount of Docker Desktop is. The model gives one process another
// boot id, and makes the sockets of other processes refuse.

import { spawnSync } from "node:child_process";
import fs, { readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import net from "node:net";
import { join } from "node:path";

import { beforeEach, expect, onTestFinished, test, vi } from "vitest";

import { realRuntime } from "../../runtime/index.js";
import { openStore } from "../../server/index.js";
import { checkUnlocked, FileWatch, nodeDisk } from "../../storage/index.js";
import { Exit } from "../../tools/cli/outside.js";
import { needs } from "../harness/platform.js";
import { scratch } from "../harness/process/nodes.js";
import { PROGRAM } from "../harness/process/processes.js";
import { share, sharer } from "../harness/process/sharers.js";

const OTHER_KERNEL = `
  const fs = require("node:fs");
  const net = require("node:net");
  const { connect } = net;
  const isForeign = (path) => /lock-\\d/.test(path) && !path.includes("lock-" + process.pid + "-");
  net.connect = (path, ...rest) => connect(typeof path === "string" && isForeign(path) ? __filename : path, ...rest);
  const { readFileSync } = fs;
  fs.readFileSync = (path, ...rest) => (String(path).endsWith("boot_id") ? "other\\n" : readFileSync(path, ...rest));
  const timing = Object.getPrototypeOf(performance);
  const { now } = timing;
  timing.now = () => now.call(performance) - (globalThis.suspendedMs ?? 0);
  require("node:module").syncBuiltinESMExports();`;
const BLOCK = 'console.log("ready"); (await import("node:fs")).readSync(0, Buffer.alloc(1))';
const REFUSAL = { code: "DIRECTORY_LOCKED", message: expect.stringMatching(/on linux, .*Docker Desktop.*docker exec/) };

let dataDir: string;
let flags: string[];
let refusals: ReturnType<typeof vi.spyOn>;

beforeEach(() => {
  needs("linux");
  const folder = scratch();
  const preload = join(folder, "other-kernel.cjs");
  writeFileSync(preload, OTHER_KERNEL);
  dataDir = join(folder, "data");
  flags = ["--require", preload];
  const { connect } = net;
  refusals = vi.spyOn(net, "connect").mockImplementation((path, ...rest) => {
    const isForeign = typeof path === "string" && !path.includes(`lock-${process.pid}-`);
    return connect(isForeign ? preload : path, ...rest);
  });
  onTestFinished(() => refusals.mockRestore());
});

const pathsIn = (pattern: RegExp) =>
  readdirSync(dataDir, { recursive: true, encoding: "utf8" })
    .filter((name) => pattern.test(name))
    .map((name) => join(dataDir, name));

/** Returns the flags of a process whose kernel is neither this one nor that of `flags`. */
function thirdKernel(): string[] {
  const preload = join(scratch(), "third-kernel.cjs");
  writeFileSync(preload, OTHER_KERNEL.replace('"other', '"third'));
  return ["--require", preload];
}

function failNextListing(code: string): void {
  const spy = vi.spyOn(fs, "readdirSync").mockImplementationOnce(() => {
    throw Object.assign(new Error(code), { code });
  });
  syncBuiltinESMExports();
  onTestFinished(() => {
    spy.mockRestore();
    syncBuiltinESMExports();
  });
}

/** Counts the rounds of questions. Each round has its own random id, and lasts for as long as a start waits. */
function countWaits(): () => number {
  const ids = new Set<string>();
  const timer = setInterval(() => pathsIn(/\.ask-/).forEach((path) => ids.add(path.slice(-12))), 20);
  onTestFinished(() => clearInterval(timer));
  return () => ids.size;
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
  const waits = countWaits();
  const kv = await openStore({ dataDir, shared });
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
  ["a release that writes no record", () => pathsIn(/\.on-/).forEach((path) => rmSync(path))],
  [
    "another kernel, whose lock an older release has removed since",
    () => {
      for (const path of pathsIn(/\.on-/)) renameSync(path, `${path}-other`);
      for (const path of pathsIn(/\.sock$/)) rmSync(path);
    },
  ],
])("a start does not wait after a crash of %s", async ([, change]) => {
  const owner = await sharer(dataDir);
  await owner.kill();
  change();
  const waits = countWaits();
  await share(dataDir);
  expect([waits(), pathsIn(new RegExp(`lock-${owner.pid}-`))]).toEqual([0, []]);
});

const contents = () => pathsIn(/wal-|snapshot-|node\.json/).map((path) => [path, readFileSync(path, "base64")]);

// The monotonic clock of a suspended machine stands still.
const SUSPEND = `const beganAt = performance.now(); ${BLOCK}; globalThis.suspendedMs = performance.now() - beganAt`;

test.for([
  ["blocked", false, BLOCK],
  ["blocked, and shares", true, BLOCK],
  ["suspended", false, SUSPEND],
])("an owner that could not answer writes nothing more (%s)", async ([, shared, pause]) => {
  const code = `await kv.put("a", "1"); ${pause};
    console.log(await kv.put("a", "late", { timeoutMs: 3000 }).then(() => "written", () => "refused"))`;
  const owner = await sharer(dataDir, code, { flags, store: { shared } });
  const kv = await openStore({ dataDir });
  await kv.put("b", "2");
  await kv.close();
  const before = contents();
  owner.tell();
  expect(await owner.nextLine()).toBe("refused");
  await owner.kill();
  expect(contents()).toEqual(before);
});

test.for([null, "EMFILE"])("the disk refuses every change after a takeover (listing fails with %s)", async (code) => {
  await nodeDisk.makeDirectory(dataDir);
  const path = join(dataDir, "wal-1.log");
  onTestFinished((await nodeDisk.lock(dataDir)).release);
  const file = await nodeDisk.open(path, "create");
  onTestFinished(() => file.close());
  await file.write(Buffer.from("first"), 0);
  for (const lock of pathsIn(/\.sock$/)) rmSync(lock);
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 4000);
  if (code !== null) failNextListing(code);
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
  const command = [...thirdKernel(), PROGRAM, "cluster", "--data-dir", dataDir];
  const { status, stderr } = spawnSync(process.execPath, command, { encoding: "utf8", timeout: 30_000 });
  expect([status, stderr]).toEqual([Exit.node, REFUSAL.message]);
});

test("git ignores the record", async () => {
  await share(dataDir);
  expect(pathsIn(/\.on-linux-[\da-f-]{36}$/)).toHaveLength(2);
  spawnSync("git", ["init", dataDir]);
  expect(spawnSync("git", ["status", "--short"], { cwd: dataDir, encoding: "utf8" })).toMatchObject({ stdout: "" });
});
