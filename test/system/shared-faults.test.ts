// @module-tag slow
// Faults of a shared store. Those of missing files are in ../server/embedded/gone-files.test.ts.

import { chownSync, existsSync, lstatSync, readdirSync, renameSync, rmSync, truncateSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

import { describe, expect, onTestFinished, test, vi } from "vitest";

import { nodeDisk } from "../../storage/index.js";
import { needs } from "../harness/platform.js";
import { scratch } from "../harness/process/nodes.js";
import { BUILT_SERVER } from "../harness/process/processes.js";
import { share, sharer } from "../harness/process/sharers.js";
import { smallDisks } from "../harness/process/small-disks.js";

const pathsIn = (dir, pattern = /./) =>
  readdirSync(dir, { recursive: true, encoding: "utf8" }).flatMap((name) =>
    pattern.test(name) ? join(dir, name) : [],
  );
const ownersOf = (dir) => pathsIn(dir, /rpc\.json$/).map((path) => Number(/lock-(\d+)/.exec(path)![1]));

/** Makes this process's writes to matching files fail with `fault.code`, while that is set. */
function faultIn(pattern: RegExp, code?: string) {
  const fault = { code };
  const open = nodeDisk.open.bind(nodeDisk);
  const spy = vi.spyOn(nodeDisk, "open").mockImplementation(async (path, mode) => {
    const file = await open(path, mode);
    const write = file.write.bind(file);
    if (pattern.test(path)) {
      file.write = (...args) =>
        fault.code ? Promise.reject(Object.assign(new Error(fault.code), fault)) : write(...args);
    }
    return file;
  });
  onTestFinished(() => spy.mockRestore());
  return fault;
}

test("on a full disk, an owner and a guest open, read and delete", async ({ skip }) => {
  needs("linux");
  const disk = scratch();
  const starter = smallDisks()[0]!.starterFor?.(disk) ?? skip("no tmpfs can be mounted");
  const options = JSON.stringify({ dataDir: join(disk, "data"), shared: true });
  const before = `import fs from "node:fs"; import { Worker } from "node:worker_threads";
    const first = await openStore(${options});
    await first.put("a", "1"); await first.put("b", "2");
    while (!fs.statSync("${disk}/data/node-1/_reserve", { throwIfNoEntry: false })?.size) await first.put("a", "1");
    await first.close();
    try { for (;;) fs.appendFileSync("${disk}/filler", Buffer.alloc(1 << 20)); } catch {}`;
  const use = (key) => `const value = await kv.get("${key}"); await kv.delete("${key}");
    console.log(value + " " + await kv.read("${key}"));`;
  const guest = `import(${JSON.stringify(BUILT_SERVER)}).then(async ({ openStore }) => {
    const kv = await openStore(${options}); ${use("b")} })`;
  const code = `told().then(async () => { ${use("a")} new Worker(${JSON.stringify(guest)}, { eval: true, execArgv: [] }) })`;
  const { tell, nextLine } = await sharer(join(disk, "data"), code, { starter, before });
  tell();
  expect([await nextLine(), await nextLine()]).toEqual(["1 null", "2 null"]);
});

test("an owner without room for its announcement serves itself, and guests once there is room", async () => {
  const dataDir = scratch();
  const fault = faultIn(/rpc\.json$/, "ENOSPC");
  const kv = await share(dataDir);
  expect(await kv.read("n")).toBeNull();
  fault.code = undefined;
  await sharer(dataDir, 'await kv.increment("n")');
  expect([await kv.get("n"), ownersOf(dataDir)]).toEqual(["1", [process.pid]]);
});

test("when the owner's disk fails, its call fails with the reason, and a guest takes over", async () => {
  const dataDir = scratch();
  const fault = faultIn(/wal-/);
  const kv = await share(dataDir);
  await kv.put("n", "1");
  fault.code = "EIO";
  await expect(kv.put("k", "v")).rejects.toMatchObject({ code: "STOPPED", cause: { code: "STORAGE_FAILED" } });
  await sharer(dataDir, 'await kv.increment("n"); stay()');
  await expect.poll(() => kv.get("n")).toBe("2");
});

test.each([true, false])("root's files are the user's if the dataDir is (shared: %s)", async (shared) => {
  needs("root");
  const home = scratch();
  chownSync(home, 1234, 1234);
  const usersOf = async (dataDir) => {
    const kv = await share(dataDir, { shared });
    await kv.lock("a");
    await kv.close();
    expect(existsSync(join(dataDir, ".gitignore"))).toBe(true);
    return [...new Set(pathsIn(dataDir).map((path) => lstatSync(path).uid))];
  };
  expect([await usersOf(home), await usersOf(join(home, "new"))]).toEqual([[1234], [0]]);
});

describe("an owner with a small heap", () => {
  const flags = ["--max-old-space-size=64"];
  const keyOf = (i) => String(i).padEnd(900, "k");
  const FILL = `try {
      for (let i = 0; ; ) await Promise.all(Array.from({ length: 200 }, () => kv.put(String(i++).padEnd(900, "k"), "v")));
    } catch (error) { if (error.code !== "STORE_FULL") throw error; } stay()`;

  test("hands a full store to a process with twice its heap, and to no other", async () => {
    const dataDir = scratch();
    const small = await sharer(dataDir, FILL, { flags });
    await (await sharer(dataDir, 'await kv.get("k"); stay()', { flags: ["--max-old-space-size=100"] })).kill();
    expect(ownersOf(dataDir)).toEqual([small.pid]);
    const kv = await share(dataDir);
    await Promise.all(Array.from({ length: 200 }, (_, i) => kv.put(keyOf(`new${i}`), "v")));
    expect(ownersOf(dataDir)).toEqual([process.pid]);
  });

  test("keeps a store that has room", async () => {
    const dataDir = scratch();
    const small = await sharer(dataDir, "stay()", { flags });
    await (await share(dataDir)).put("k", "v");
    expect(ownersOf(dataDir)).toEqual([small.pid]);
  });

  test("keeps a store whose limit is an option, and STORE_FULL names it", async () => {
    const dataDir = scratch();
    const store = { maxStateBytes: 1 << 20 };
    const small = await sharer(dataDir, FILL, { flags, store });
    const kv = await share(dataDir, store);
    const value = "v".repeat(10_000);
    const named = { code: "STORE_FULL", message: expect.stringContaining(`process ${small.pid},`) };
    await expect(kv.put("k", value)).rejects.toMatchObject(named);
    await expect(kv.put("k", value)).rejects.not.toThrow("kvraft status");
    await expect(kv.transaction((tx) => tx.put("k", value))).rejects.toMatchObject(named);
  });
});

describe("an owner", () => {
  const locksIn = (dataDir) => pathsIn(dataDir, /lock-[1-9].*(sock|rpc|json)$/);

  test.each([
    ["a deleted socket", /\.rpc$/, rmSync],
    ["an emptied announcement", /rpc\.json$/, truncateSync],
    ["its deleted lock, socket and announcement", /node-1\/lock-[1-9]/, rmSync],
  ])("replaces %s, and its guests keep their locks", async (_, pattern, harm) => {
    needs("sockets");
    const dataDir = scratch();
    const owner = await sharer(dataDir);
    const kv = await share(dataDir);
    await kv.lock("a", { ttlMs: 600_000 });
    const harmed = pathsIn(dataDir, pattern);
    for (const path of harmed) harm(path);
    await expect.poll(() => locksIn(dataDir).filter((path) => !harmed.includes(path))).toHaveLength(4);
    await sharer(dataDir, 'await kv.put("second", String(await kv.tryLock("a")))');
    expect([await kv.get("second"), ownersOf(dataDir)]).toEqual(["null", [owner.pid]]);
  });

  test("makes nothing anew while another process has the lock, nor a directory", async () => {
    needs("signals");
    const taken = scratch();
    const moved = join(scratch(), "data");
    const [owner] = await Promise.all([sharer(taken), sharer(moved)]);
    renameSync(moved, `${moved}.old`);
    owner.child.kill("SIGSTOP");
    for (const path of locksIn(taken)) rmSync(path);
    onTestFinished((await nodeDisk.lock(join(taken, "node-1/kv"))).release);
    owner.child.kill("SIGCONT");
    await sleep(2500);
    expect([pathsIn(taken, /node-1\/lock-[1-9].*(sock|rpc|json)$/), existsSync(moved)]).toEqual([[], false]);
  });
});

test("a call that times out says that the owner is a worker thread of another process", async () => {
  const dataDir = scratch();
  const thread = `import(${JSON.stringify(BUILT_SERVER)}).then(async ({ openStore }) => {
    await (await openStore(${JSON.stringify({ dataDir, shared: true })})).put("k", "v");
    require("node:worker_threads").parentPort.postMessage("idle");
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);
  })`;
  const code = `const { Worker } = await import("node:worker_threads");
    const worker = new Worker(${JSON.stringify(thread)}, { eval: true, execArgv: [] });
    await new Promise((resolve) => worker.once("message", resolve))`;
  const pool = await sharer(scratch(), code);
  const kv = await share(dataDir);
  const error = await kv.get("k", { timeoutMs: 100 }).catch((caught) => caught);
  await pool.kill();
  expect(error.message).toMatch(
    new RegExp(`process ${pool.pid}, .* the owner is a worker thread .* in the main thread`),
  );
});
