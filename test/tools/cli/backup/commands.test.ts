// @module-tag slow

import { createHash } from "node:crypto";
import { copyFileSync, readdirSync, readFileSync, rmSync, statSync, utimesSync, writeFileSync } from "node:fs";
import { join } from "node:path";

import { expect, test } from "vitest";

import { wholeBackupFromDirectory } from "../../../../server/offline/directory-backup.js";
import { readBackup } from "../../../../server/backup/format.js";
import { ENGINE_NAMES } from "../../../../server/config/settings.js";
import {
  backupFromDirectory,
  connect,
  inspectBackup,
  openStore,
  restore,
  startNode,
} from "../../../../server/index.js";
import { NO_CHANGE, openStorage } from "../../../../storage/index.js";
import { writeBackupFile } from "../../../../tools/cli/backup/files.js";
import { partialFileOf } from "../../../../tools/cli/backup/partial-files.js";
import { copyStore } from "../../../../tools/cli/cluster/copy.js";
import type { ClusterFlags } from "../../../../tools/cli/cluster/plan.js";
import { processOutside } from "../../../../tools/cli/outside.js";
import { collect, contentsOf } from "../../../harness/backups.js";
import { ROOT } from "../../../harness/documents.js";
import { kvraft } from "../../../harness/process/command-line.js";
import { addresses, scratch, TestNodes } from "../../../harness/process/nodes.js";
import { testVariants } from "../../../harness/runner/variants.js";

const OLD = `${ROOT}test/fixtures/0.1`;
const PIPE = { isTerminal: false };

/** Returns each entry below `dir` with its time of last change. */
function listing(dir: string): string[] {
  const names = ["", ...readdirSync(dir, { recursive: true, encoding: "utf8" })];
  return names.map((name) => `${name} ${statSync(join(dir, name)).mtimeMs}`);
}

const failureOf = (stream: AsyncIterable<Uint8Array>): Promise<string> =>
  collect(stream).then(
    () => "accepted",
    ({ code, message }) => `${code} ${message}`,
  );

testVariants(ENGINE_NAMES)(
  "a stopped node's snapshot and log are read, and nothing is written (%s)",
  async (engine) => {
    const nodes = await TestNodes.start(1, { engine });
    const node = nodes.node(1);
    await node.clerk.put("a", "in the snapshot");
    await node.snapshot("kv");
    await node.clerk.put("b", "in the log");
    expect(await failureOf(backupFromDirectory(nodes.dataDir))).toMatch(/^DIRECTORY_LOCKED/);
    await nodes.stop(1);
    const before = listing(nodes.dataDir);
    const file = join(scratch(), "kv.backup");
    const { code, err } = await kvraft(["backup", file, "--from-dir", join(nodes.dataDir, "node-1")]);
    expect([code, err]).toEqual([0, expect.stringContaining("acknowledged writes may be missing")]);
    expect(await contentsOf([readFileSync(file)])).toEqual({ a: "in the snapshot", b: "in the log" });
    expect(listing(nodes.dataDir)).toEqual(before);
    expect((await kvraft(["inspect", file])).out).toContain("acknowledged writes may be missing");
  },
);

test.each([false, true])("a restore and a copy mention users only if one was added (%s)", async (hasUser) => {
  const secret = "the secret of the restored users";
  const nodes = await TestNodes.start(1, { secret });
  await using client = connect({ nodes: nodes.addresses, secret });
  await client.clerk.put("k", "v");
  if (hasUser) await client.users.set("web", { read: ["app/"] });
  const file = join(scratch(), "kv.backup");
  writeFileSync(file, await collect(client.backup()));
  const { code, out } = await kvraft(["restore", file, "--data-dir", scratch()]);
  expect([code, out.includes("these users exist")]).toEqual([0, hasUser]);

  const warnings: string[] = [];
  const flags = { dataDir: scratch(), size: 1, port: 0, host: "127.0.0.1" } as ClusterFlags;
  await copyStore(file, flags, { ...processOutside, err: (text) => void warnings.push(text) });
  expect(warnings).toEqual(hasUser ? [expect.stringContaining("the copy's 1 user ")] : []);
});

testVariants(ENGINE_NAMES)("a directory of release 0.1 is read (%s)", async (engine) => {
  const expected = JSON.parse(readFileSync(`${OLD}/${engine}.json`, "utf8")) as Record<
    string,
    { value: string } | null
  >;
  const values = Object.entries(expected).flatMap(([key, found]) => (found === null ? [] : [[key, found.value]]));
  const dir = `${OLD}/${engine}/node-3`;
  expect(await contentsOf(backupFromDirectory(dir, { customGroups: ["sum"] }))).toEqual(Object.fromEntries(values));
  expect(await failureOf(backupFromDirectory(dir))).toMatch(/^CONFIG .* unknown kind: sum/);
});

testVariants(ENGINE_NAMES)(
  "the directory of a restored node is read, so a second loss has a way out (%s)",
  async (engine) => {
    await using old = await openStore();
    await old.put("a", "before");
    const dataDir = scratch();
    await restore(old.backup(), { dataDir, engine });
    expect(await contentsOf(backupFromDirectory(dataDir))).toEqual({ a: "before" });
    const store = await openStore({ dataDir, engine });
    await store.put("b", "after");
    await store.close();
    expect(await contentsOf(backupFromDirectory(dataDir))).toEqual({ a: "before", b: "after" });

    for (const [content, message] of [
      [{ format: 3, clusterId: "kvraft" }, "use the release that wrote it"],
      [{ format: "of an unfinished restore; run kvraft restore again" }, "run kvraft restore again"],
    ] as const) {
      writeFileSync(join(dataDir, "node-1", "node.json"), JSON.stringify(content));
      expect(await failureOf(backupFromDirectory(dataDir))).toContain(message);
    }
  },
);

test.each(["SIGINT", "SIGTERM", "SIGHUP"] as const)(
  "%s ends a backup or a restore, and leaves no file",
  async (signal) => {
    const dir = scratch();
    const listeners = process.listenerCount(signal);
    for (const args of [
      ["backup", join(dir, "kv.backup"), "--from-dir", `${OLD}/raft/node-3`, "--custom-groups", "sum"],
      ["restore", `${ROOT}test/fixtures/backup/format-1.backup`, "--nodes", "1=127.0.0.1:7001", "--data-dir", dir],
    ]) {
      let listenersForEcho = 0;
      const send = (event: string | symbol): void => {
        if (event !== signal) return;
        queueMicrotask(() => {
          process.emit(signal, signal);
          // Under npx the signal arrives twice, and the second would end the process if nothing listened.
          listenersForEcho = process.listenerCount(signal) - listeners;
        });
      };
      process.on("newListener", send);
      const { err } = await kvraft(args).finally(() => process.off("newListener", send));
      expect([err, readdirSync(dir), listenersForEcho]).toEqual([expect.stringContaining("[ABORTED]"), [], 1]);
      expect(process.listenerCount(signal)).toBe(listeners);
    }
  },
);

test("a Paxos log is taken up to its first hole", async () => {
  const dir = scratch();
  writeFileSync(join(dir, "node.json"), JSON.stringify({ format: 1, clusterId: "c", engine: "paxos" }));
  const storage = await openStorage({ dir: join(dir, "kv") });
  storage.load();
  const vote = (byte: number) => [9, 5, 0, Uint8Array.of(byte)];
  const rows = [vote(1), vote(2), undefined, vote(4)];
  await new Promise((done) =>
    storage.write({ ...NO_CHANGE, hardState: [9, 1, 0], firstIndex: 1, entries: rows }, done),
  );
  await storage.close();
  const { entries } = (await readBackup(wholeBackupFromDirectory(dir, {}))).groups[0]!;
  expect(entries.map(([term, type, data]) => [term, type, ...data].join())).toEqual(["5,0,1", "5,0,2"]);
});

test("a directory whose snapshot and log are read back from their files is taken whole", async () => {
  const dataDir = scratch();
  const store = await openStore({ dataDir, maxRaftState: 2_000_000 });
  const contents = Object.fromEntries(Array.from("abcdefgh").map((key) => [key, key.repeat(500_000)]));
  const entries = Object.entries(contents);
  for (const [key, value] of entries.slice(0, 4)) await store.put(key, value);
  await expect.poll(() => readdirSync(join(dataDir, "node-1", "kv")).join()).toMatch(/snapshot-\d+\.data(,|$)/);
  await store.close();
  const again = await openStore({ dataDir });
  for (const [key, value] of entries.slice(4)) await again.put(key, value);
  await again.close();
  expect(await contentsOf(backupFromDirectory(dataDir))).toEqual(contents);
});

test("a directory that is ambiguous, incomplete or damaged is refused", async () => {
  expect(await failureOf(backupFromDirectory(`${OLD}/raft`))).toMatch(/^CONFIG .* several nodes/);
  expect(await failureOf(backupFromDirectory(join(scratch(), "none")))).toMatch(/^CONFIG .*ENOENT/);
  const dataDir = scratch();
  const store = await openStore({ dataDir });
  await store.put("k", "v");
  await store.close();
  expect(await contentsOf(backupFromDirectory(dataDir))).toEqual({ k: "v" });
  expect(await failureOf(backupFromDirectory(dataDir, { signal: AbortSignal.abort() }))).toMatch(/^ABORTED/);
  const kv = join(dataDir, "node-1", "kv");
  for (const name of readdirSync(kv)) {
    writeFileSync(join(kv, name), "not a log, but long enough to have a header".repeat(9));
  }
  expect(await failureOf(backupFromDirectory(dataDir))).toMatch(/^CORRUPT_LOG/);
  rmSync(kv, { recursive: true });
  expect(await failureOf(backupFromDirectory(dataDir))).toMatch(/^WRONG_DIRECTORY .* lost the log of group "kv"/);
});

test("kvraft backup writes a private file or a pipe, and kvraft inspect describes it", async () => {
  const nodes = await TestNodes.start(1);
  await nodes.node(1).clerk.put("k", "v");
  const flags = ["--nodes", `127.0.0.1:${nodes.addresses[0]!.port}`, "--timeout", "60s"];
  const dir = scratch();
  const file = join(dir, "kv.backup");
  writeFileSync(file, "an earlier backup", { mode: 0o644 });
  const { out } = await kvraft(["backup", file, "--json", ...flags]);
  const bytes = readFileSync(file);
  const sha256 = createHash("sha256").update(bytes).digest("hex");
  expect(JSON.parse(out)).toEqual({ file, bytes: bytes.length, sha256 });
  expect(readdirSync(dir)).toEqual(["kv.backup"]);
  if (process.platform !== "win32") expect(statSync(file).mode & 0o777).toBe(0o600);
  expect((await kvraft(["inspect", file])).out).toMatch(new RegExp(`intact[^]*${sha256}[^]* ago[^]*1 key, 0 leases`));

  const piped = await kvraft(["backup", "-", ...flags], {}, PIPE);
  const input = Buffer.from(piped.out, "latin1");
  expect([piped.code, await contentsOf([input])]).toEqual([0, { k: "v" }]);
  expect(JSON.parse((await kvraft(["inspect", "-", "--json"], {}, { input })).out)).toEqual(
    await inspectBackup([input]),
  );
  expect((await kvraft(["inspect", "-"], {}, { input: input.subarray(0, -1) })).err).toContain("[BACKUP_TRUNCATED]");

  for (const [args, message, options] of [
    [["-"], "is a terminal", {}],
    [["-", "--json"], "cannot share standard output", PIPE],
    [[dir], "not a regular file", {}],
    [[join(dir, "none", "file")], "cannot be created", {}],
    [[file, "--groups", "kv"], "need --from-dir", {}],
    [[file, "--salvage"], "needs --from-dir", {}],
    [[file, "--omit-groups", "orders"], "needs --data-dir", {}],
    [[file, "--from-dir", dir], "not both", {}],
  ] as const) {
    const refused = await kvraft(["backup", ...args, ...flags], {}, options);
    expect([refused.code, refused.err + refused.out]).toEqual([2, expect.stringContaining(message)]);
  }
});

test("a failed backup leaves the earlier file as it was", async () => {
  const dir = scratch();
  const file = join(dir, "kv.backup");
  writeFileSync(file, "earlier");
  async function* failing(): AsyncGenerator<Uint8Array> {
    yield Buffer.from("half");
    expect(readFileSync(file, "utf8")).toBe("earlier");
    throw new Error("interrupted");
  }
  await expect(writeBackupFile(file, failing())).rejects.toThrow("interrupted");
  expect([readdirSync(dir), readFileSync(file, "utf8")]).toEqual([["kv.backup"], "earlier"]);
});

test("a store in this process takes a backup, and a truncated copy has its own exit code", async () => {
  await using store = await openStore();
  await store.put("k", "v");
  const file = await collect(store.backup());
  expect(await contentsOf([file])).toEqual({ k: "v" });
  expect((await kvraft(["inspect", "-"], {}, { input: file.subarray(0, -1) })).code).toBe(5);
});

test("a backup removes the partial files of killed backups, and no other file", async () => {
  const dir = scratch();
  const running = await partialFileOf("monday.backup");
  const killed = running.replace(`-${process.pid}-`, "-2000000000-");
  const elsewhere = killed.replace(/kvraft-\w+/, "kvraft-00000000");
  const old = [`old-${elsewhere}`, "notes.tmp"];
  for (const name of [running, killed, elsewhere, ...old]) writeFileSync(join(dir, name), "");
  // Release 0.2.0 names no process, so only its age and its first bytes identify such a file.
  for (const name of ["killed.0123abcd.tmp", "running.0123abcd.tmp"]) writeFileSync(join(dir, name), "KVRAFTBK...");
  writeFileSync(join(dir, "other.0123abcd.tmp"), "another program's");
  for (const name of [...old, "killed.0123abcd.tmp", "other.0123abcd.tmp"]) utimesSync(join(dir, name), 1, 1);
  await writeBackupFile(join(dir, "tuesday.backup"), [Uint8Array.of(1)]);
  expect(readdirSync(dir).sort()).toEqual(
    [running, elsewhere, "notes.tmp", "running.0123abcd.tmp", "other.0123abcd.tmp", "tuesday.backup"].sort(),
  );
});

test("--keep removes the oldest backups by number, only its own, and none after a failure", async () => {
  const dir = scratch();
  const dataDir = scratch();
  await (await openStore({ dataDir })).close();
  const source = ["--from-dir", dataDir];
  const backUp = async (...more: string[]) => (await kvraft(["backup", dir, ...source, ...more])).code;
  const fromWrongClock = "kvraft-000008-20990101T000000Z.backup";
  const kept = ["kvraft-000001-20200101T000000Z.backup.gz", "kvraft-000009-19700101T000000Z.backup"];
  await kvraft(["backup", join(dir, fromWrongClock), ...source]);
  for (const name of kept) copyFileSync(join(dir, fromWrongClock), join(dir, name));

  expect(await backUp("--keep", "1", "--groups", "other")).toBe(2);
  expect(await backUp("--keep", "0")).toBe(2);
  expect(readdirSync(dir)).toHaveLength(3);
  expect(await backUp("--keep", "2")).toBe(0);
  expect(readdirSync(dir).sort()).toEqual([...kept, expect.stringMatching(/^kvraft-000010-\d{8}T\d{6}Z\.backup$/)]);
});

test.each(["kvraft", "etcd"])("--keep removes no backup of another cluster, in the format %s", async (format) => {
  const dir = scratch();
  const dataDir = scratch();
  const backUp = () => kvraft(["backup", dir, "--keep", "2", "--format", format, "--data-dir", dataDir]);
  await kvraft(["put", "orders/7", "paid", "--data-dir", dataDir]);
  for (let i = 0; i < 3; i++) expect((await backUp()).err).not.toContain("another cluster");
  const good = readdirSync(dir).sort();
  expect(good).toEqual([expect.stringMatching(/^kvraft-000002-/), expect.stringMatching(/^kvraft-000003-/)]);

  rmSync(join(dataDir, "node-1"), { recursive: true });
  await (await openStore({ dataDir })).close();
  const warning = `2 files that may be of another cluster, such as ${good[1]}`;
  for (let i = 0; i < 3; i++) expect((await backUp()).err).toContain(warning);
  expect(readdirSync(dir).sort()).toEqual([
    ...good,
    expect.stringMatching(/^kvraft-000005-/),
    expect.stringMatching(/^kvraft-000006-/),
  ]);
});

test.each(["kvraft", "etcd"])("--keep removes nothing for a cluster without an identity (%s)", async (format) => {
  const dir = scratch();
  const nodes = await addresses(1);
  const flags = ["--keep", "1", "--format", format, "--nodes", `127.0.0.1:${nodes[0].port}`];
  const start = () => startNode({ nodes, myid: 1, enableDataPersistence: false });
  const first = await start();
  await first.clerk.put("orders/7", "paid");
  await kvraft(["backup", dir, ...flags]);
  await first.close();
  const [good] = readdirSync(dir);

  await using _empty = await start();
  expect((await kvraft(["backup", dir, ...flags])).err).toContain(`may be of another cluster, such as ${good}`);
  expect(readdirSync(dir)).toHaveLength(2);
});

test("inspect and restore do not call a key's TTL a lease", async () => {
  const file = join(scratch(), "kv.backup");
  await using kv = await openStore({ dataDir: scratch() });
  for (const key of ["a", "b"]) await kv.put(key, "lamp", { ttlMs: 3_600_000 });
  await writeBackupFile(file, kv.backup());
  expect((await kvraft(["inspect", file])).out).toContain("2 keys, 2 leases or TTLs");
  const restored = await kvraft(["restore", file, "--data-dir", join(scratch(), "restored")]);
  expect(restored.out).toContain("2 keys, 2 leases or TTLs");
});

test("a command that gets a backup as its data directory advises a restore", async () => {
  const file = `${ROOT}test/fixtures/backup/format-1.backup`;
  const { err } = await kvraft(["get", "text", "--data-dir", file]);
  expect(err).toContain('if the file is a backup, first run "kvraft restore');
});
