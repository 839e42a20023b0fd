// @module-tag slow
// The real file system's side of ../simulated/node/identity/gone-files.test.ts.

import { cpSync, mkdirSync, readdirSync, renameSync, rmSync, symlinkSync, unlinkSync } from "node:fs";
import { join } from "node:path";

import { describe, expect, onTestFinished, test, vi } from "vitest";

import { openStore, restore } from "../../../server/index.js";
import { needs } from "../../harness/platform.js";
import { scratch } from "../../harness/process/nodes.js";
import { share, sharer } from "../../harness/process/sharers.js";

const logOf = (dataDir) => join(dataDir, "node-1/kv/wal-0000000000000001.log");
const outcomeOf = (call) =>
  call.then(
    () => "ok",
    (error) => error.cause?.code ?? error.code,
  );

function spyOnWarnings() {
  const spy = vi.spyOn(process, "emitWarning").mockReturnValue();
  onTestFinished(() => spy.mockRestore());
  return () => spy.mock.calls.map(([text]) => text);
}

function replaceByCopy(path) {
  renameSync(path, `${path}.old`);
  cpSync(`${path}.old`, path, { recursive: true, filter: (file) => !/\.sock(\.rpc)?$/.test(file) });
}

describe.each(["sole user", "owner", "guest"])("as the %s", (role) => {
  async function open(dataDir, options = {}) {
    const owner = role === "guest" ? await sharer(dataDir, "await kv.get('k'); stay()", { store: options }) : undefined;
    const store = await share(dataDir, { ...options, shared: role !== "sole user" });
    return { store, close: () => store.close().then(owner?.kill) };
  }

  test.each([
    ["directory is deleted", (dataDir) => rmSync(dataDir, { recursive: true })],
    ["directory is replaced", replaceByCopy],
    ["log is deleted", (dataDir) => rmSync(logOf(dataDir))],
    ["log is replaced", (dataDir) => replaceByCopy(logOf(dataDir))],
  ])("a store whose %s refuses calls, and its backup restores", async (_, harm) => {
    needs("openFiles");
    const warnings = spyOnWarnings();
    const dataDir = join(scratch(), "data");
    const { store, close } = await open(dataDir);
    await store.put("k", "kept");
    harm(dataDir);
    await expect.poll(() => outcomeOf(store.put("other", ""))).toBe("FILES_GONE");
    expect(await outcomeOf(store.get("k"))).toBe("FILES_GONE");

    const restored = join(scratch(), "restored");
    await restore(store.backup(), { dataDir: restored });
    await close();
    const expected = role === "guest" ? [/may be behind/] : [/serves nothing/, /may be behind/, /before closing/];
    expect(warnings()).toEqual(expected.map((text) => expect.stringMatching(text)));
    await using next = await openStore({ dataDir: restored });
    expect(await next.get("k")).toBe("kept");
  });

  test("a store resumes when its directory is moved back", async () => {
    needs("openFiles");
    spyOnWarnings();
    const dataDir = join(scratch(), "data");
    const { store, close } = await open(dataDir, { maxRaftState: 1000 });
    renameSync(dataDir, `${dataDir}.old`);
    await expect.poll(() => outcomeOf(store.put("k", "x".repeat(500)))).toBe("FILES_GONE");
    renameSync(`${dataDir}.old`, dataDir);
    await expect.poll(() => outcomeOf(store.put("k", "back"))).toBe("ok");
    await close();
    await using next = await openStore({ dataDir });
    expect(await next.get("k")).toBe("back");
  });
});

test("close only warns right after the folder was deleted", async () => {
  needs("openFiles");
  const warnings = spyOnWarnings();
  const dataDir = join(scratch(), "data");
  const store = await openStore({ dataDir });
  await Promise.all(Array.from({ length: 10_000 }, () => store.put("k", "v")));
  rmSync(dataDir, { recursive: true, maxRetries: 5 });
  await store.close();
  expect(warnings()).toContainEqual(expect.stringContaining("before closing"));
});

test("chdir, a switched symbolic link and compaction are no loss", async () => {
  const warnings = spyOnWarnings();
  const root = scratch();
  const clone = process.cwd();
  for (const release of ["1", "2"]) mkdirSync(join(root, release));
  symlinkSync(join(root, "1"), join(root, "current"), "junction");
  process.chdir(root);
  const store = await openStore({ dataDir: "current/data", maxRaftState: 1 << 20 }).finally(() => process.chdir(clone));
  unlinkSync(join(root, "current"));
  symlinkSync(join(root, "2"), join(root, "current"), "junction");

  const hasFirstLog = () => readdirSync(join(root, "1/data/node-1/kv")).includes("wal-0000000000000001.log");
  for (const end = Date.now() + 3000; Date.now() < end || hasFirstLog();) await store.put("k", "x".repeat(100_000));
  await store.put("k", "last");
  await store.close();
  expect([warnings(), readdirSync(join(root, "2"))]).toEqual([[], []]);
  await using next = await openStore({ dataDir: join(root, "1/data") });
  expect(await next.get("k")).toBe("last");
});
