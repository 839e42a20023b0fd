// @module-tag slow

import { createHash } from "node:crypto";
import { existsSync, mkdirSync, readdirSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { gzipSync } from "node:zlib";

import { expect, test } from "vitest";

import { HintedBytes } from "../../../server/offline/source.js";
import { backupFromDirectory, inspectBackup, openStore, restore } from "../../../server/index.js";
import { fileOf, message, Model } from "../../etcd/snapshot/files.js";
import { kvraft } from "../../harness/process/command-line.js";
import { scratch, TestNodes } from "../../harness/process/nodes.js";

const small = (): Model =>
  new Model()
    .grant(7n, 600)
    .commit(["a", "1"])
    .commit(["a", "2"], ["b", "leased", 7n])
    .commit(["c", "3"])
    .commit(["c", null]);

test("with kept revisions, a Clerk reads etcd's history, resumes a watch and writes on", async () => {
  const dataDir = scratch();
  // Single bytes in one reused buffer are the hardest stream to recognize.
  function* bytes(): Generator<Uint8Array> {
    const buffer = new Uint8Array(1);
    for (const byte of fileOf(small())) yield buffer.fill(byte);
  }
  const report = await restore(bytes(), { dataDir, keepRevisions: true });
  expect(report).toMatchObject({ revision: 5, stores: [{ group: "kv", keys: 2, leases: 1 }] });
  await using kv = await openStore({ dataDir });
  expect(await kv.entry("a")).toMatchObject({ value: "2", version: 2, created: 2, modified: 3 });
  await kv.put("c", "again");
  expect(await kv.entry("c")).toMatchObject({ version: 2, modified: 6 });
  const seen = [];
  for await (const { revision, changes } of kv.watch("", { from: 4 })) {
    if (seen.push(`${changes[0]?.key}@${revision}`) === 3) break;
  }
  expect(seen).toEqual(["c@4", "c@5", "c@6"]);
  await using lock = await kv.lock("job");
  expect(lock.token).toBeGreaterThan(6);
});

test("otherwise revisions rise, jobs can be skipped, and a lease ends at its checkpoint", async () => {
  const dataDir = scratch();
  const model = small().grant(8n, 600, 1).commit(["ending", "", 8n], ["every/report/.last", "5"]);
  const { revision, jobs } = await restore([fileOf(model)], { dataDir, skipMissedJobs: true, above: 5e13 });
  expect([revision, jobs]).toEqual([5e13 + 1, [{ group: "kv", name: "report", lastRunMs: 5 }]]);
  await using kv = await openStore({ dataDir });
  expect(await kv.entry("a")).toMatchObject({ value: "2", version: revision, modified: 3 });
  await expect.poll(() => kv.entry("ending"), { timeout: 20_000 }).toBeNull();
  expect([await kv.get("b"), await kv.entry("every/report/.last")]).toEqual(["leased", null]);
});

test("a stream that exceeds the memory for it goes through a temporary file, which leaves no trace", async () => {
  const dataDir = scratch();
  const value = "0123456789".repeat(300_000);
  const file = fileOf(new Model().commit(["a", value]).commit(["b", value]), { pageSize: 4096 });
  const chunks = [file.subarray(0, 5e6), file.subarray(5e6)];
  expect((await inspectBackup(chunks)).sha256).toBe(createHash("sha256").update(file).digest("hex"));
  await restore(chunks, { dataDir, engine: "paxos" });
  expect(readdirSync(dataDir).sort()).toEqual([".gitignore", "node-1"]);
  await using kv = await openStore({ dataDir, engine: "paxos" });
  expect((await kv.get("b")) === value).toBe(true);
});

test("a bad file, or an option that does not fit it, is refused before anything is written", async () => {
  const folder = scratch();
  const dataDir = join(folder, "new");
  const file = fileOf(small());
  await (await openStore({ dataDir: join(folder, "old") })).close();
  const own = backupFromDirectory(join(folder, "old/node-1"));
  await expect(restore(own, { dataDir, keepRevisions: true })).rejects.toThrow("this is not a file of etcd");
  await expect(restore([file], { dataDir, keepRevisions: true, above: 9 })).rejects.toThrow("excludes above");
  await expect(restore([file], { dataDir, shardGroups: { a: "1=h:1" } })).rejects.toThrow("makes one cluster");
  await expect(restore([file], { dataDir, etcdGroup: "users" })).rejects.toThrow("etcdGroup");
  const truncated = { name: "BackupFileError", code: "BACKUP_TRUNCATED" };
  await expect(restore([file.subarray(0, -1)], { dataDir })).rejects.toMatchObject(truncated);
  await expect(restore([file.fill(1, 2000, 2001)], { dataDir })).rejects.toThrow("its SHA-256 is wrong");
  expect(existsSync(dataDir)).toBe(false);
});

test("given etcd's data directory or a compressed snapshot, the commands say which file they take", async () => {
  const folder = scratch();
  const database = join(folder, "member", "snap", "db");
  const compressed = join(folder, "etcd.db.gz");
  mkdirSync(dirname(database), { recursive: true });
  writeFileSync(database, fileOf(small()));
  writeFileSync(compressed, gzipSync(fileOf(small())));
  for (const command of [["inspect"], ["restore", "--nodes", "1=127.0.0.1:7001", "--data-dir", join(folder, "new")]]) {
    expect((await kvraft([...command, folder])).err).toContain(`stop etcd and name ${database}`);
    expect((await kvraft([...command, compressed])).err).toMatch(/etcdctl snapshot save.*decompress/);
  }
});

test("--max-memory-bytes bounds the history that is kept", async () => {
  const model = new Model();
  for (let i = 0; i < 20; i++) model.commit(["a", "x".repeat(1e6)]);
  const flags = ["--nodes", "1=127.0.0.1:7001", "--data-dir", scratch(), "--max-memory-bytes", "1MiB"];
  const input = fileOf(model, { pageSize: 4096 });
  const { out, err } = await kvraft(["restore", "-", "--keep-revisions", ...flags], {}, { input, isTerminal: false });
  expect(err).toBe("");
  expect(out).toContain("more would exceed a node's memory");
});

test("the commands read a file or a pipe, and say what does not carry over", async () => {
  const model = small()
    .commit(["k".repeat(9000), ""])
    .add("auth", "authEnabled", Uint8Array.of(1));
  const roles = {
    app: [message(2, "app/", "app0"), message(0, "it's", ""), message(1, "a", "f"), message(0, "x,y", "x,z")],
    viewer: [message(0, "\0", "\0")],
  };
  for (const [name, permissions] of Object.entries(roles)) model.add("authRoles", name, message(name, permissions));
  const users = { root: ["root"], admin: ["root"], web: ["app"], audit: ["viewer"], idle: [], "a\nb": ["app"] };
  for (const [name, own] of Object.entries(users)) model.add("authUsers", name, message(name, "bcrypt", own));
  const folder = scratch();
  const at = (name: string): string => join(folder, name);
  const input = fileOf(model);
  writeFileSync(at("etcd.db"), input);
  const nodes = [1, 2, 3].map((id) => ({ id, host: "127.0.0.1", port: 7000 + id }));
  writeFileSync(at("config.json"), JSON.stringify({ nodes, dataDir: at("new"), groups: ["main"] }));

  const inspected = await kvraft(["inspect", at("etcd.db")]);
  expect(inspected.out).toContain("3 keys, 1 lease, revision 6");
  expect((await kvraft(["inspect", "-"], {}, { input })).out).toBe(inspected.out);
  const { out } = await kvraft(["restore", "-", "--config", at("config.json"), "--keep-revisions"], {}, { input });
  expect(out).toContain("group main: 3 keys, 1 lease\nrevisions continue from etcd's 6");
  expect(out).toMatch(/6 users and 2 roles do not carry over[^]*each node needs at least[^]*\(9000 bytes\)/);
  expect(out.split("\n").filter((line) => /^ {2}(#|kvraft)/.test(line))).toEqual([
    expect.stringContaining('# "a\\nb": add it under a name'),
    "  kvraft user add admin --all --role operator",
    "  kvraft user add audit --read-all --write ''",
    "  kvraft user add idle --read '' --write ''",
    expect.stringContaining('# "root": needs no user'),
    expect.stringContaining('gains the keys that begin with "it\'s"'),
    expect.stringContaining('lacks the range from "a" to "f"'),
    expect.stringContaining('lacks the prefix "x,y"'),
    "  kvraft user add web --read 'app/,it'\\''s' --write app/",
  ]);
  expect(readdirSync(at("new/node-3")).sort()).toEqual(["main", "node.json", "users"]);
});

test("the printed commands give etcd's users their rights, and no others", async () => {
  const model = small()
    .add("auth", "authEnabled", Uint8Array.of(1))
    .add("authRoles", "app", message("app", [message(2, "app/", "app0")]))
    .add("authRoles", "dash", message("dash", [message(0, "-V", "-W")]))
    .add("authRoles", "viewer", message("viewer", [message(0, "\0", "\0")]));
  for (const [name, roles] of Object.entries({ audit: ["viewer"], dash: ["dash"], idle: [], web: ["app"] })) {
    model.add("authUsers", name, message(name, "bcrypt", roles));
  }
  const secret = "the secret of the new cluster";
  const nodes = await TestNodes.prepare(1, { secret });
  const flags = ["--nodes", `1=127.0.0.1:${nodes.addresses[0].port}`, "--data-dir", nodes.dataDir];
  const { out } = await kvraft(["restore", "-", ...flags], {}, { input: fileOf(model) });

  await nodes.start(1);
  const environment = { KVRAFT_NODES: `127.0.0.1:${nodes.addresses[0].port}`, KVRAFT_SECRET: secret };
  const run = (words: string[]) => kvraft([...words, "--timeout", "60s"], environment);
  for (const [, command] of out.matchAll(/^ {2}kvraft (user .*)/gm)) {
    expect(await run(command.replace(/['"]/g, "").split(" "))).toMatchObject({ code: 0 });
  }
  expect(JSON.parse((await run(["user", "list", "--json"])).out)).toMatchObject([
    { name: "audit", role: "client", read: [""], write: [] },
    { name: "dash", role: "client", read: ["-V"], write: [] },
    { name: "default", role: "client", read: [], write: [] },
    { name: "idle", role: "client", read: [], write: [] },
    { name: "web", role: "client", read: ["app/"], write: ["app/"] },
  ]);
});

test("a restore without keepRevisions, as its warning advises, repeats no revision", async () => {
  const kept = await restore([fileOf(small())], { dataDir: scratch(), keepRevisions: true });
  expect(kept.revisionWarning).toContain("repeat it without keepRevisions");
  const dataDir = scratch();
  await restore([fileOf(small())], { dataDir });
  await using store = await openStore({ dataDir });
  expect(await store.entry("a")).toMatchObject({
    value: "2",
    version: expect.toSatisfy((revision) => revision > 1e9),
  });
});

test("the progress of writing rises through all nodes", async () => {
  const fractions: number[] = [];
  const onProgress = (pass: string, fraction: number) => void (pass === "writing" && fractions.push(fraction));
  async function* chunks(): AsyncGenerator<Uint8Array> {
    yield fileOf(small());
  }
  await restore(new HintedBytes(chunks(), { onProgress }), { dataDir: scratch(), nodes: "a:1,b:1,c:1" });
  expect(fractions).toEqual(fractions.toSorted((a, b) => a - b));
  expect(fractions[0]).toBeLessThanOrEqual(1 / 3);
  expect(fractions.at(-1)).toBeGreaterThanOrEqual(2 / 3);
});
