// @module-tag slow

import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { chownSync, existsSync, lstatSync, readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";

import { expect, onTestFinished, test } from "vitest";

import { needs } from "../harness/platform.js";
import { kvraft } from "../harness/process/command-line.js";
import { scratch, TestNodes } from "../harness/process/nodes.js";
import { PROGRAM } from "../harness/process/processes.js";
import { share, sharer } from "../harness/process/sharers.js";

const on = (dataDir, line) => kvraft([...line.split(" "), "--data-dir", dataDir]);

/** Starts a command that owns the directory, and holds the lock "held". */
async function holdLock(dataDir) {
  const job = [process.execPath, "--eval", "console.log(); process.stdin.resume()"];
  const child = spawn(process.execPath, [PROGRAM, "lock", "held", "--ttl", "5m", "--data-dir", dataDir, "--", ...job]);
  onTestFinished(() => void child.kill("SIGKILL"));
  await once(child.stdout, "data");
  return child;
}

test.each(["closed", "running"])("the commands work on a %s store", async (state) => {
  const dataDir = scratch();
  const files = scratch();
  if (state === "running") await sharer(dataDir);
  const steps = [
    ["put a 1"],
    ["append a 0"],
    ["increment a", "11"],
    ["cas a 11 12"],
    ["touch a 1h"],
    ["ttl a"],
    ["list", "12"],
    ["usage", "history"],
    ["locks", "no locks"],
    ["leases"],
    [`backup ${files}/backup`, "sha256"],
    [`export ${files}/export`],
    ["del a"],
    [`import ${files}/export`],
    ["get a", "12"],
  ];
  for (const [line, out = ""] of steps) {
    expect(await on(dataDir, line), line).toMatchObject({ code: 0, out: expect.stringContaining(out) });
  }
});

test.each(["get a", "list", "watch", "usage", "export", "locks", "lock a", "del a", "backup never"])(
  '"%s" creates no store',
  async (line) => {
    const dataDir = join(scratch(), "typo");
    expect((await on(dataDir, line)).err).toContain("holds no store");
    expect(existsSync(dataDir)).toBe(false);
  },
);

test("only the typed flag selects a directory, and for a lock only before its command", async () => {
  const nodes = await TestNodes.start(1);
  const dataDir = join(scratch(), "unused");
  const env = { KVRAFT_NODES: `127.0.0.1:${nodes.addresses[0].port}`, KVRAFT_DATA_DIR: dataDir };
  expect(await kvraft(["put", "a", "1"], env)).toMatchObject({ code: 0 });
  const job = join(scratch(), "job.cjs");
  writeFileSync(job, 'console.log(process.argv.slice(2).join(" "))');
  const args = [PROGRAM, "lock", "a", process.execPath, job, "--data-dir", dataDir];
  expect((await promisify(execFile)(process.execPath, args, { env })).stdout).toBe(`--data-dir ${dataDir}\n`);
  expect(existsSync(dataDir)).toBe(false);
  expect((await on(dataDir, `get a --nodes ${env.KVRAFT_NODES}`)).err).toContain("either --data-dir or --nodes");
});

test("a cluster's directory, a node's own, and that of a store that does not share are refused with advice", async () => {
  const nodes = await TestNodes.start(3);
  expect((await on(nodes.dataDir, "put a 1")).err).toMatch(/belongs to a cluster.*--nodes/);
  const dataDir = scratch();
  await share(dataDir, { shared: false });
  for (const inside of ["node-1", "node-1/kv"]) {
    expect((await on(join(dataDir, inside), "put a 1")).err).toContain(`name ${dataDir} instead`);
  }
  expect((await on(dataDir, "get a")).err).toContain("pass shared: true");
});

test("a command keeps the store's engine and limits", async () => {
  const dataDir = scratch();
  const options = { engine: "paxos", maxKeys: 2 };
  const kv = await share(dataDir, options);
  await kv.put("a", "1");
  await kv.close();
  expect((await on(dataDir, "put b 1")).code).toBe(0);
  expect((await on(dataDir, "put c 1 --json")).out).toContain("STORE_FULL");
  expect(await (await share(dataDir, options)).get("b")).toBe("1");
});

test("a full store grants locks to a command and to an application, and keeps its limit", async () => {
  const dataDir = scratch();
  const first = await share(dataDir, { maxKeys: 1 });
  await first.put("a", "1");
  await first.close();
  await holdLock(dataDir);
  const kv = await share(dataDir, { maxKeys: 1 });
  for (const name of ["one", "two"]) await kv.lock(name);
  await expect(kv.put("b", "1")).rejects.toThrow("(limit: 1)");
});

test("a command hands the directory to an application, and keeps its lock", async () => {
  const dataDir = scratch();
  const command = await holdLock(dataDir);
  const kv = await share(dataDir, { maxValueBytes: 1024 });
  await expect(kv.put("k", "v".repeat(2000))).rejects.toMatchObject({ code: "VALUE_TOO_LARGE" });
  expect(await kv.tryLock("held")).toBeNull();
  command.stdin.end();
  expect(await once(command, "exit")).toEqual([0, null]);
  expect(await kv.tryLock("held")).not.toBeNull();
});

test("a command that the owner waits for names that process", async () => {
  const dataDir = scratch();
  const args = JSON.stringify([PROGRAM, "get", "a", "--timeout", "500ms", "--data-dir", dataDir]);
  const code = `(await import("node:child_process")).spawnSync(process.execPath, ${args}, { stdio: [0, 2, 2] })`;
  const owner = await sharer(dataDir, code);
  expect(await owner.errors).toContain(`process ${owner.pid}`);
});

test("a command of root leaves only files of the directory's user, even if it is killed", async () => {
  needs("root");
  const user = 4242;
  const dataDir = scratch();
  chownSync(dataDir, user, user);
  const command = await holdLock(dataDir);
  command.kill("SIGKILL");
  await once(command, "exit");
  const names = readdirSync(dataDir, { recursive: true, encoding: "utf8" });
  expect(names.filter((name) => lstatSync(join(dataDir, name)).uid !== user)).toEqual([]);
  const application = await sharer(dataDir, 'await kv.put("k", "v")', { before: `process.setuid(${user})` });
  expect(await application.ended).toBe(0);
  const stranger = sharer(dataDir, "", { before: `process.setuid(${user + 1})` });
  await expect(stranger).rejects.toThrow("EACCES");
});
