// @module-tag slow
// Both sides of the question about a lock, step by step in virtual time. test/system/other-kernel.test.ts runs them as
// processes.

import fs, { mkdtempSync, readdirSync, readFileSync, renameSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import net from "node:net";
import { hostname, tmpdir } from "node:os";
import { join } from "node:path";

import { afterEach, beforeEach, describe, expect, onTestFinished, test, vi, type MockInstance } from "vitest";

import { realRuntime, type Clock } from "../../runtime/index.js";
import { lockDirectory } from "../../storage/directory/directory-lock.js";
import { removeSilentLocks } from "../../storage/directory/doubtful-locks.js";
import { placeOf } from "../../storage/directory/lock-rule.js";
import { checkUnlocked, FileWatch, isTakenOver, nodeDisk, openStorage, readStored } from "../../storage/index.js";
import { needs } from "../harness/platform.js";

const LOCK = "lock-7-0123456789ab.sock";
const REASON = expect.stringMatching(/^waiting up to 4 s for process 7 on linux to answer/);

let dir: string;
let nowMs: number;
let timers: (() => void)[];
/** Runs each time that a contender sleeps. */
let meanwhile: () => void;
let warnings: MockInstance<typeof process.emitWarning>;

beforeEach(() => {
  needs("linux");
  dir = mkdtempSync(join(tmpdir(), "kvraft-lock-"));
  onTestFinished(() => rmSync(dir, { recursive: true }));
  nowMs = 0;
  timers = [];
  meanwhile = () => {};
  warnings = vi.spyOn(process, "emitWarning").mockReturnValue();
  const clock: Clock = Object.getPrototypeOf(realRuntime().clock);
  vi.spyOn(clock, "now").mockImplementation(() => nowMs);
  vi.spyOn(clock, "setTimeout").mockImplementation((fn) => {
    timers.push(fn);
    return { clear: () => {} };
  });
  vi.spyOn(clock, "sleep").mockImplementation(async (ms) => {
    nowMs += ms;
    meanwhile();
  });
});

afterEach(() => {
  vi.restoreAllMocks();
  syncBuiltinESMExports();
});

const pathsOf = (pattern: RegExp) => readdirSync(dir).flatMap((name) => (pattern.test(name) ? join(dir, name) : []));
const remove = (pattern: RegExp) => pathsOf(pattern).forEach((path) => rmSync(path));
const failure = (code: string, syscall = "open") => Object.assign(new Error(code), { code, syscall });

async function lock(): Promise<void> {
  onTestFinished((await lockDirectory(dir)).release);
}

describe("an owner", () => {
  function passSecond(): void {
    nowMs += 1000;
    for (const timer of timers.splice(0)) timer();
  }

  /** A full disk refuses either the file, or only its content. */
  function refuseNextRecord(syscall: "open" | "write"): void {
    vi.spyOn(fs, "writeFileSync").mockImplementationOnce((file) => {
      if (syscall === "write") fs.closeSync(fs.openSync(file as string, "wx"));
      throw failure("ENOSPC", syscall);
    });
    syncBuiltinESMExports();
  }

  const records = () => pathsOf(/\.on-/).map((path) => readFileSync(path, "utf8"));

  test("records its device, the type of its mount and its host", async () => {
    await lock();
    const mount = { device: String(fs.statSync(dir).dev), type: expect.stringMatching(/^\w/), host: hostname() };
    expect(records().map((text) => JSON.parse(text))).toEqual([mount]);
  });

  test.for([
    ["open", []],
    ["write", [""]],
  ] as const)("completes its record once there is space, if a full disk has refused to %s it", async ([call, left]) => {
    refuseNextRecord(call);
    await lock();
    expect(records()).toEqual(left);
    passSecond();
    await expect.poll(records, { interval: 5 }).toEqual([expect.stringContaining(hostname())]);
  });

  test.for(["whole", "empty"])("stops for good if its %s record is gone after a long pause", async (kind) => {
    if (kind === "empty") refuseNextRecord("write");
    await lock();
    remove(/\.on-/);
    nowMs += 3000;
    passSecond();
    expect([isTakenOver(dir), readdirSync(dir)]).toEqual([true, []]);
  });

  test("does not bring back an empty record that a contender has removed", async () => {
    refuseNextRecord("write");
    await lock();
    const writes = vi.spyOn(fs.promises, "writeFile");
    syncBuiltinESMExports();
    remove(/\.on-/);
    nowMs += 3000;
    passSecond();
    await expect(writes.mock.results[0].value).rejects.toMatchObject({ code: "ENOENT" });
  });

  test("writes its record again if that is gone after a short pause", async () => {
    await lock();
    const before = records();
    remove(/\.on-/);
    nowMs += 2500;
    expect([isTakenOver(dir), records()]).toEqual([false, before]);
  });

  test("goes on after a long pause if it had failed to write its record again", async () => {
    await lock();
    remove(/\.on-/);
    refuseNextRecord("open");
    nowMs += 2500;
    expect([isTakenOver(dir), records().length]).toEqual([false, 0]);
    nowMs += 4000;
    expect([isTakenOver(dir), records().length]).toEqual([false, 1]);
  });
});

describe("a contender", () => {
  /** Leaves what a contender sees of an owner in a sandbox: a record, and no socket. */
  const leaveRecord = () => writeFileSync(join(dir, `${LOCK}.on-linux-`), "{}");
  const answer = () => pathsOf(/\.ask-/).forEach((path) => renameSync(path, path.replace(".ask-", ".yes-")));

  function failConnections(code: string): void {
    vi.spyOn(net, "connect").mockImplementation(() => new net.Socket().destroy(failure(code, "connect")));
  }

  test("removes a silent owner's record after four seconds", async () => {
    leaveRecord();
    await checkUnlocked(dir);
    expect([nowMs, readdirSync(dir)]).toEqual([4000, []]);
  });

  test("keeps waiting if a cleaner removes only the record", async () => {
    leaveRecord();
    meanwhile = () => (nowMs < 1000 ? remove(/\.on-/) : answer());
    await expect(checkUnlocked(dir)).rejects.toMatchObject({ code: "DIRECTORY_LOCKED", pid: 7 });
  });

  test("stops waiting when the owner closes", async () => {
    leaveRecord();
    meanwhile = () => remove(/^lock-7-/);
    await checkUnlocked(dir);
    expect(nowMs).toBe(50);
  });

  test("looks for an answer once more after it has removed the socket and the record", async () => {
    leaveRecord();
    writeFileSync(join(dir, LOCK), "");
    const { rm } = fs.promises;
    vi.spyOn(fs.promises, "rm").mockImplementation(async (path, options) => {
      await rm(path, options);
      if (pathsOf(/\.sock$|\.on-/).length === 0) answer();
    });
    syncBuiltinESMExports();
    await expect(checkUnlocked(dir)).rejects.toMatchObject({ code: "DIRECTORY_LOCKED", pid: 7 });
  });

  test.for([0, 1000])("leaves a lock alone whose socket accepts only after %i ms", async (afterMs) => {
    leaveRecord();
    const asking = removeSilentLocks(dir, async () => nowMs >= afterMs);
    await expect(asking).rejects.toMatchObject({ code: "DIRECTORY_LOCKED", pid: 7 });
    expect([nowMs, pathsOf(/lock-/)]).toEqual([afterMs, [join(dir, `${LOCK}.on-linux-`)]]);
  });

  test("asks if it cannot read the record", async () => {
    writeFileSync(join(dir, "empty"), "");
    symlinkSync("empty", join(dir, `${LOCK}.on-${placeOf(dir).kernel}`));
    meanwhile = answer;
    await expect(lockDirectory(dir)).rejects.toMatchObject({ code: "DIRECTORY_LOCKED", pid: 7 });
  });

  test("never takes over from another user's process on its own kernel, which may only be paused", async () => {
    const files = [LOCK, `${LOCK}.on-${placeOf(dir).kernel}`];
    for (const file of files) writeFileSync(join(dir, file), "{}");
    failConnections("EACCES");
    vi.spyOn(process, "geteuid").mockReturnValue(54_321);
    const refusal = {
      code: "DISK_FAILED",
      message: expect.stringMatching(/\.sock belongs to uid .* run as its owner/),
    };
    await expect(openStorage({ dir })).rejects.toMatchObject(refusal);
    await expect(readStored(dir, (old) => old)).rejects.toMatchObject(refusal);
    expect(readdirSync(dir).toSorted()).toEqual(files);
  });

  test.for([
    ["another kernel", "EACCES"],
    ["this kernel", "ENOTSUP"],
  ])("asks if a socket from %s fails with %s", async ([from, code]) => {
    const kernel = from === "this kernel" ? placeOf(dir).kernel : "linux-other";
    for (const file of [LOCK, `${LOCK}.on-${kernel}`]) writeFileSync(join(dir, file), "{}");
    failConnections(code);
    await checkUnlocked(dir);
    expect([nowMs, readdirSync(dir)]).toEqual([4000, []]);
  });

  test.for<[string, () => Promise<unknown>]>([
    ["openStorage", async () => (await openStorage({ dir })).close()],
    ["a reader of the files", () => readStored(dir, (old) => old)],
    ["the real disk", async () => (await nodeDisk.lock(dir)).release()],
  ])("without a log says in a process warning why it waits: %s", async ([, open]) => {
    leaveRecord();
    await open();
    expect(warnings.mock.calls).toEqual([[REASON, "KvraftWarning"]]);
  });

  test("logs why it waits, also when it takes a deleted lock again", async () => {
    const watch = new FileWatch(nodeDisk, realRuntime().clock);
    const log = (watch.onLockWait = vi.fn<(message: string) => void>());
    leaveRecord();
    onTestFinished((await watch.disk.lock(dir)).release);
    watch.start();
    remove(/\.sock$/);
    leaveRecord();
    await watch.check();
    expect([log.mock.calls, warnings.mock.calls]).toEqual([[[REASON], [REASON]], []]);
  });
});
