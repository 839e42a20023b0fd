// @module-tag slow
// A store grows into a cluster, and returns.

import { execFile } from "node:child_process";
import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { dirname, join, resolve } from "node:path";
import { promisify, stripVTControlCharacters } from "node:util";

import { expect, test } from "vitest";

import { findCluster } from "../../server/config/find-cluster.js";
import { UNFINISHED } from "../../server/node/identity/identity-file.js";
import { connect, openStore } from "../../server/index.js";
import { prepareDirectory } from "../../tools/cli/cluster/plan.js";
import { readText, ROOT } from "../harness/documents.js";
import { needs } from "../harness/platform.js";
import { kvraft } from "../harness/process/command-line.js";
import { scratch } from "../harness/process/nodes.js";
import { Program } from "../harness/process/processes.js";

const HOUR_MS = 3_600_000;
const PATIENTLY = ["--timeout", "60s"];

const contentsOf = (directory: string) =>
  readdirSync(directory, { recursive: true, encoding: "utf8" })
    .sort()
    .map((name) => [name, statSync(join(directory, name)).isFile() && readFileSync(join(directory, name), "base64")]);

async function closedStore() {
  const dataDir = join(scratch(), "store");
  await using store = await openStore({ dataDir });
  await store.put("k", "kept");
  return dataDir;
}

async function startCluster(dataDir: string, ...flags: string[]) {
  const program = new Program(["cluster", "--data-dir", dataDir, "--port", "0", ...flags]);
  await program.event(({ event }) => event === "ready");
  return { program, config: join(dataDir, "cluster.json") };
}

async function refusalOf(dataDir: string, ...flags: string[]) {
  const before = contentsOf(dataDir);
  const { code, err } = await kvraft(["cluster", "--data-dir", dataDir, "--port", "0", ...flags]);
  expect(code).not.toBe(0);
  expect(contentsOf(dataDir)).toEqual(before);
  return err;
}

const prepare = (dataDir: string, size: number, shardGroups?: number) =>
  prepareDirectory({
    dataDir,
    size,
    port: 0,
    logLevel: "info",
    shardGroups,
    etcdPort: undefined,
    engine: undefined,
  });

test("the README's program, changed as each step says, counts on and exits", async () => {
  const cwd = scratch();
  mkdirSync(join(cwd, "node_modules"));
  symlinkSync(ROOT, join(cwd, "node_modules/kvraft"), "junction");
  const visitsOf = async (text: string) => {
    writeFileSync(join(cwd, "app.mjs"), text);
    const { stdout } = await promisify(execFile)(process.execPath, ["app.mjs"], { cwd, timeout: 60_000 });
    return stripVTControlCharacters(stdout).split("\n")[1];
  };
  const readme = readText("README.md");
  /** Returns the inline code that follows these words in the README's steps. */
  const codeAfter = (words: string) => {
    const steps = /\*\*One machine:.*?\n\n/s.exec(readme)[0].replaceAll(/\s+/g, " ");
    const found = new RegExp(`\\b${words} \`(.*?)\``, "i").exec(steps);
    if (found === null) throw new Error(`the README's steps have no code after "${words}"`);
    return found[1];
  };

  const [, program] = /## Use it in Node\s.*?```js\n(.*?)```/s.exec(readme);
  expect(await visitsOf(program)).toBe("1");

  expect(await visitsOf(program.replace("openStore({", `$& ${codeAfter("add")},`))).toBe("2");

  const command = codeAfter("run");
  const cluster = new Program([...command.replace("npx kvraft ", "").split(" "), "--port", "0"], { cwd });
  await cluster.event(({ event }) => event === "ready");
  const connected = program
    .replace(codeAfter("instead of"), codeAfter("import"))
    .replace(/const kv = .*/, codeAfter("begin with"))
    .replace(/.*\n$/, codeAfter("end with"));
  expect(await visitsOf(connected)).toBe("3");
  expect(await cluster.kill("SIGINT")).toBe(0);
});

test("a store keeps its keys, TTLs, jobs and rising tokens through all three steps and back", async () => {
  const [dataDir, ofCluster, file, back] = ["data", "cluster", "kv.backup", "back"].map((name) =>
    join(scratch(), name),
  );
  const tokens = [0];
  let progress;
  const progressOf = async (kv) => kv.get("every/report/.last");
  const visit = async (kv) => {
    expect(await kv.getJSON("users/1")).toEqual({ name: "Ada" });
    expect((await kv.entry("users/1")).remainingMs).toSatisfy((ms: number) => ms > HOUR_MS / 2 && ms <= HOUR_MS);
    expect(await kv.increment("visits")).toBe(tokens.length);
    expect(await progressOf(kv)).toBe(progress);
    await kv.withLock("nightly", ({ token }) => tokens.unshift(token));
    expect(tokens[0]).toBeGreaterThan(tokens[1]);
    await kv.close();
  };

  const first = await openStore({ dataDir });
  await first.putJSON("users/1", { name: "Ada" }, { ttlMs: HOUR_MS });
  const job = first.every("report", 100, () => {});
  await expect.poll(() => progressOf(first)).toMatch(/^\d+$/);
  await job.close();
  progress = await progressOf(first);
  await visit(first);
  await visit(await openStore({ dataDir, shared: true }));

  const source = contentsOf(dataDir);
  const { program, config } = await startCluster(ofCluster, "--from", dataDir, "--engine", "paxos");
  await using client = connect(findCluster({ flags: { config } }));
  await visit(client.clerk);
  expect(await kvraft(["backup", file, "--config", config, ...PATIENTLY])).toMatchObject({ code: 0 });
  expect(await program.kill("SIGINT")).toBe(0);
  expect(program.stdout).not.toContain('"event":"exit"');
  expect(contentsOf(dataDir)).toEqual(source);
  expect(await refusalOf(ofCluster, "--from", dataDir)).toContain("never overwrites");

  for (const shared of [false, true]) {
    const opening = openStore({ dataDir: ofCluster, engine: "paxos", shared });
    await expect(opening).rejects.toThrow(/belongs to a cluster.*kvraft backup FILE.*kvraft restore FILE --data-dir/);
  }
  expect((await kvraft(["restore", file, "--data-dir", back])).out).toContain("openStore");
  await visit(await openStore({ dataDir: back }));
});

test("kvraft cluster starts no empty nodes beside a store, and copies none that is in use", async () => {
  const dataDir = await closedStore();
  expect(await refusalOf(dataDir)).toMatch(/kvraft cluster --from .*kvraft cluster --data-dir .* --size 1/);
  expect(await refusalOf(dataDir, "--from", dataDir)).toContain("never overwrites");
  expect(await prepare(dataDir, 1)).toMatchObject([{ nodes: [{ id: 1 }] }]);
  await using _ = await openStore({ dataDir, shared: true });
  expect(await refusalOf(scratch(), "--from", dataDir)).toContain("DIRECTORY_LOCKED");
});

test("the commands in a refusal keep the user's ports, and serve the store's keys", async () => {
  needs("shell");
  const refusal = await refusalOf(await closedStore(), "--size", "2", "--etcd-port", "0", "--engine", "paxos");
  const commands = Array.from(refusal.matchAll(/run "kvraft (.*?)"/g), ([, command]) => command);
  expect(commands).toEqual([
    expect.stringMatching(/--size 2 --port 0 --etcd-port 0 --engine paxos$/),
    expect.stringMatching(/--size 1 --port 0 --etcd-port 0$/),
  ]);
  for (const command of commands) {
    const cwd = scratch();
    const program = new Program(command.split(" "), { cwd });
    await program.event(({ event }) => event === "ready");
    const config = resolve(cwd, /--data-dir (\S+)/.exec(command)[1], "cluster.json");
    expect(await kvraft(["get", "k", "--config", config, ...PATIENTLY])).toMatchObject({ out: "kept\n" });
    await program.kill("SIGINT");
  }
});

test("kvraft cluster --from says how to copy a sharded store", async () => {
  const source = scratch();
  await prepare(source, 1, 2);
  expect(await refusalOf(scratch(), "--from", source)).toContain("kvraft restore FILE --shard-groups");
});

test("openStore refuses a sharded store's directory, and an export leads back to one process", async () => {
  const [dataDir, file, back] = ["cluster", "keys.jsonl", "back"].map((name) => join(scratch(), name));
  const { program, config } = await startCluster(dataDir, "--shard-groups", "2", "--size", "1");
  await kvraft(["put", "k", "kept", "--config", config, ...PATIENTLY]);
  writeFileSync(file, (await kvraft(["export", "--config", config, ...PATIENTLY])).out);
  await program.kill("SIGINT");

  await expect(openStore({ dataDir })).rejects.toThrow(/holds a sharded store.*connect/);
  const opening = openStore({ dataDir: join(dataDir, "g1"), shared: true });
  await expect(opening).rejects.toThrow(/sharded.*kvraft export.*kvraft import FILE --data-dir/);
  await kvraft(["import", file, "--data-dir", back, ...PATIENTLY]);
  await using store = await openStore({ dataDir: back });
  expect(await store.get("k")).toBe("kept");
});

test("kvraft cluster believes the data, and not its own configuration", async () => {
  const dataDir = scratch();
  await prepare(dataDir, 3);
  await (await openStore({ dataDir })).close();
  expect(await refusalOf(dataDir)).toContain("a store of one node");
});

test("kvraft cluster runs a restored cluster with its engine, unless most of its nodes are missing", async () => {
  const dataDir = scratch();
  const file = join(scratch(), "kv.backup");
  await kvraft(["backup", file, "--from-dir", await closedStore()]);
  const nodes = [1, 2, 3].map((id) => `${id}=127.0.0.1:${7000 + id}`).join();
  await kvraft(["restore", file, "--data-dir", dataDir, "--nodes", nodes, "--engine", "paxos"]);
  expect(await refusalOf(dataDir, "--size", "5")).toContain("--size 3");
  expect(await refusalOf(dataDir, "--engine", "raft")).toContain("--engine paxos");
  rmSync(join(dataDir, "node-3"), { recursive: true });
  expect(await prepare(dataDir, 3)).toMatchObject([{ engine: "paxos" }]);
  rmSync(join(dataDir, "node-2"), { recursive: true });
  expect(await refusalOf(dataDir)).toContain("--from");
});

test("an interrupted copy can be repeated, and the cluster is rescued after its directory is deleted", async () => {
  needs("openFiles");
  const [dataDir, file, back] = ["cluster", "kv.backup", "back"].map((name) => join(scratch(), name));
  await kvraft(["backup", file, "--from-dir", await closedStore()]);
  mkdirSync(join(dataDir, "node-1"), { recursive: true });
  writeFileSync(join(dataDir, "node-1/node.json"), JSON.stringify({ format: UNFINISHED }));
  expect(await refusalOf(dataDir)).toContain("unfinished copy");
  const { program, config } = await startCluster(dataDir, "--from", file, "--size", "1");
  const added = await kvraft([
    ..."user add ops --role operator --all --json".split(" "),
    "--config",
    config,
    ...PATIENTLY,
  ]);
  const secretFile = join(scratch(), "ops.secret");
  writeFileSync(secretFile, JSON.parse(added.out).secret, { mode: 0o600 });
  await kvraft(["append", "k", " in memory", "--config", config, ...PATIENTLY]);

  rmSync(dataDir, { recursive: true, maxRetries: 5 });
  const rescue = (await program.event(({ event }) => event === "lastCopy")).config as string;
  expect(statSync(dirname(rescue)).mode & 0o077).toBe(0);
  const asOperator = ["backup", file, "--config", rescue, "--secret-file", secretFile, "--timeout", "1s"];
  await expect
    .poll(async () => (await kvraft(asOperator)).err, { timeout: 60_000 })
    .toMatch(/^kvraft: memory may be the last copy.*nodes' secret or certificate/);
  expect(await kvraft(["backup", file, "--config", rescue, ...PATIENTLY])).toMatchObject({ code: 0 });
  await program.kill("SIGINT");
  expect([existsSync(dirname(rescue)), existsSync(dataDir)]).toEqual([false, false]);
  await kvraft(["restore", file, "--data-dir", back]);
  await using store = await openStore({ dataDir: back });
  expect(await store.get("k")).toBe("kept in memory");
});
