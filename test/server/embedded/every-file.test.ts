// @module-tag slow
// Harms each file of a running store on the real file system.

import * as fs from "node:fs";
import { basename, join } from "node:path";

import { expect, onTestFinished, test, vi } from "vitest";

import { connect, openStore, startNode } from "../../../server/index.js";
import { FileWatch, nodeDisk } from "../../../storage/index.js";
import { Child } from "../../../tools/launcher/index.js";
import { needs } from "../../harness/platform.js";
import { addresses, freePorts, scratch } from "../../harness/process/nodes.js";
import { PROGRAM } from "../../harness/process/processes.js";
import { describeVariants } from "../../harness/runner/variants.js";

const LOG = "wal-0000000000000001.log";
const SNAPSHOT = "snapshot-0000000000000001.data";

function spyOnWarnings() {
  needs("openFiles");
  const spy = vi.spyOn(process, "emitWarning").mockReturnValue();
  onTestFinished(() => spy.mockRestore());
  return { text: () => spy.mock.calls.map(([text]) => text).join("\n"), clear: () => spy.mockClear() };
}

const filesIn = (dir, pattern = /./) =>
  fs
    .readdirSync(dir, { recursive: true })
    .map((name) => join(dir, name))
    .filter(
      (path) => pattern.test(basename(path)) && fs.statSync(path, { throwIfNoEntry: false })?.isDirectory() === false,
    )
    .toSorted();
const removeAll = (dir, pattern) => filesIn(dir, pattern).forEach((path) => fs.rmSync(path));

const embedded = (shared) => async (options) => {
  const clerk = await openStore({ ...options, shared });
  return { clerk, close: () => clerk.close() };
};
const HOSTS = {
  openStore: embedded(false),
  "a shared store": embedded(true),
  "kvraft serve": async ({ dataDir }) => {
    const nodes = `1=127.0.0.1:${(await freePorts(1))[0]}`;
    const args = [PROGRAM, "serve", "--nodes", nodes, "--myid", "1", "--data-dir", dataDir];
    // Its log takes the place of an embedded store's warnings.
    const child = new Child(process.execPath, args, { onErrorLine: (line) => process.emitWarning(line) });
    onTestFinished(() => child.signal("SIGKILL"));
    const client = connect(nodes, { connectTimeoutMs: Infinity });
    return { clerk: client.clerk, close: () => client.close().then(() => child.kill("SIGTERM")) };
  },
};

/** Returns the directory of a closed store that has a snapshot. */
async function seeded(open = HOSTS.openStore) {
  const dataDir = scratch();
  const { clerk, close } = await open({ dataDir, maxRaftState: 2000 });
  await clerk.put("old", "kept");
  while (filesIn(dataDir, /\.data$/).length === 0) await clerk.put("filler", "x".repeat(1000));
  await close();
  return dataDir;
}

const HARMS = {
  deleted: (path) => fs.rmSync(path),
  truncated: (path) => fs.truncateSync(path, 10),
  overwritten: (path, older) => fs.writeFileSync(path, older),
};

describeVariants(Object.keys(HOSTS))("%s", (host) => {
  test.each(Object.keys(HARMS))("keeps every write or reports the loss, whichever file is %s", async (harm) => {
    const warnings = spyOnWarnings();
    const open = HOSTS[host];
    // Only the run that is harmed needs a process of its own.
    const reopen = host === "kvraft serve" ? HOSTS.openStore : open;
    const seed = await seeded(reopen);
    for (let i = 0, count = 1; i < count; i++) {
      const dataDir = scratch();
      fs.cpSync(seed, dataDir, { recursive: true });
      const store = await open({ dataDir });
      await store.clerk.put("new", "stale");
      const paths = filesIn(dataDir, /(?<!\.tmp)$/).filter((path) => harm === "deleted" || !path.includes(".sock"));
      count = paths.length;
      const path = paths[Math.min(i, count - 1)];
      const older = harm === "overwritten" ? fs.readFileSync(path) : null;
      await store.clerk.put("new", "kept");
      warnings.clear();
      HARMS[harm](path, older);
      await store.close();
      if (basename(path).startsWith("wal-") && warnings.text().includes(`${basename(path)} was deleted, moved`)) {
        continue;
      }
      expect(warnings.text(), path).not.toContain("before closing");
      const next = await reopen({ dataDir });
      const values = await Promise.all([next.clerk.get("old"), next.clerk.get("new")]).finally(next.close);
      expect(values, path).toEqual(["kept", "kept"]);
    }
  });
});

test("a store replaces its lock, its snapshot and node.json while it serves", async () => {
  const warnings = spyOnWarnings();
  const dataDir = await seeded();
  await using store = await openStore({ dataDir });
  removeAll(dataDir, /^lock-/);
  while (!warnings.text().includes("taken again")) await store.put("k", "v");
  await expect(openStore({ dataDir })).rejects.toMatchObject({ code: "DIRECTORY_LOCKED" });
  const needed = /^(snapshot.*data|node\.json)$/;
  removeAll(dataDir, needed);
  await expect.poll(() => store.get("old").then(() => filesIn(dataDir, needed).join())).toMatch(/snapshot.*node\.json/);
  await expect.poll(warnings.text).toContain("anew from memory");
});

test.each(["openStore", "a shared store"])("%s survives a cleaner that leaves only its log", async (host) => {
  const warnings = spyOnWarnings();
  const dataDir = await seeded();
  const { clerk, close } = await HOSTS[host]({ dataDir });
  await clerk.get("old");
  removeAll(dataDir, /^(lock-.*|snapshot.*data|node\.json)$/);
  await expect.poll(warnings.text).toContain("anew from memory");
  await clerk.put("new", "kept");
  await close();
  await using next = await openStore({ dataDir });
  expect([await next.get("old"), await next.get("new")]).toEqual(["kept", "kept"]);
});

test("close warns if it has no time to repair, but not of files that were only touched", async () => {
  const warnings = spyOnWarnings();
  const dataDir = await seeded();
  const store = await openStore({ dataDir });
  for (const path of filesIn(dataDir, /\.(data|json|log|sock)$/)) fs.utimesSync(path, 1, 1);
  await store.close();
  expect(warnings.text()).toBe("");
  const node = await startNode({ dataDir, myid: 1, nodes: await addresses(1) });
  removeAll(dataDir, /\.data$/);
  await node.close({ timeoutMs: 0 });
  expect(warnings.text()).toContain("not repaired before closing");
});

/** Returns a watched log with one record. Only the test runs its checks. */
async function watchedLog(clock = { now: () => 0 }) {
  needs("openFiles");
  const dir = scratch();
  fs.writeFileSync(join(dir, SNAPSHOT), "state");
  const watch = new FileWatch(nodeDisk, clock);
  await watch.disk.makeDirectory(dir);
  const lock = await watch.disk.lock(dir);
  const path = join(dir, LOG);
  const file = await watch.disk.open(path, "create");
  onTestFinished(() => file.close().then(() => lock.release()));
  const append = (at) => (file.writeSynced ?? file.write)(Buffer.alloc(100, 1), at);
  await append(0);
  watch.start();
  return { dir, path, watch, file, append };
}

const patch = (path, bytes) => fs.writeFileSync(path, bytes, { flag: "r+" });

test.each([
  ["appended a record", ({ path }) => patch(path, Buffer.alloc(200, 1))],
  ["replaced the last record", ({ path }) => patch(path, Buffer.alloc(100, 2))],
  ["taken a snapshot", ({ dir }) => fs.writeFileSync(join(dir, "snapshot-0000000000000009.data"), "")],
  ["rewritten a snapshot", ({ dir }) => fs.writeFileSync(join(dir, SNAPSHOT), "another state")],
  ["replaced a snapshot", ({ dir }) => fs.renameSync(join(dir, SNAPSHOT), join(dir, SNAPSHOT.replace("1", "9")))],
])("nothing is written after another writer has %s and exited", async (_, write) => {
  const log = await watchedLog();
  const { dir, path, watch } = log;
  // Taking the lock again waits for the preallocation.
  removeAll(dir, /^lock-/);
  await watch.check();
  expect(watch.error).toBeNull();
  removeAll(dir, /^lock-/);
  write(log);
  const left = fs.readFileSync(path);
  await watch.check();
  expect(watch.error.message).toContain("another writer");
  const held = log.append(100);
  watch.close();
  await expect(held).rejects.toMatchObject({ code: "FILES_GONE" });
  expect([fs.readFileSync(path).equals(left), filesIn(dir, /^lock-/)]).toEqual([true, []]);
});

test("a node stops if its open segment is deleted with the lock", async () => {
  const { dir, watch } = await watchedLog();
  removeAll(dir, /./);
  await watch.check();
  await watch.check();
  expect(watch.error).toMatchObject({ code: "FILES_GONE", file: expect.stringContaining(LOG) });
});

test("the first write after a pause checks the lock", async () => {
  let now = 0;
  const { dir, path, watch, append } = await watchedLog({ now: () => now });
  now += 2000;
  await append(100);
  removeAll(dir, /^lock-/);
  now += 2000;
  const held = append(200);
  watch.close();
  await expect(held).rejects.toMatchObject({ code: "FILES_GONE" });
  expect(fs.readFileSync(path).lastIndexOf(1)).toBe(199);
});

test("a node resumes after another holder of the lock has written nothing", async () => {
  const { dir, watch } = await watchedLog();
  removeAll(dir, /^lock-/);
  const other = await nodeDisk.lock(dir);
  await watch.check();
  await other.release();
  expect(watch.error.message).toContain(`process ${process.pid}`);
  await watch.check();
  expect(watch.error).toBeNull();
});

test("a lock that is deleted again while it is being taken stays watched", async () => {
  const { dir, watch } = await watchedLog();
  removeAll(dir, /^lock-/);
  vi.spyOn(watch.inventory, "matches").mockImplementationOnce(async () => {
    removeAll(dir, /^lock-/);
    return true;
  });
  await watch.check();
  await watch.check();
  expect([watch.error, filesIn(dir, /\.sock$/).length]).toEqual([null, 1]);
});

test("a lock is not kept if the log is replaced while it is being compared", async () => {
  const { dir, path, watch } = await watchedLog();
  removeAll(dir, /^lock-/);
  vi.spyOn(watch.inventory, "matches").mockImplementationOnce(async () => {
    fs.rmSync(path);
    fs.writeFileSync(path, "");
    return true;
  });
  await watch.check();
  expect([fs.statSync(path).size, filesIn(dir, /\.sock$/)]).toEqual([0, []]);
});

test("later writes hide no overwrite, and neither the log's own truncation nor bit rot is one", async () => {
  const { path, watch, file, append } = await watchedLog();
  await append(100);
  await file.truncate(100);
  patch(path, Buffer.of(3));
  expect(await watch.findMissing()).toBeNull();
  const older = fs.readFileSync(path);
  await append(100);
  fs.writeFileSync(path, older);
  for (let at = 200; at < 8000; at += 100) await append(at);
  await watch.check();
  await watch.check();
  expect(watch.error).toMatchObject({ code: "FILES_GONE" });
});
