// A real etcd restores kvraft's snapshots, and must answer as kvraft does. The tests run in order, and share both.
import { readFileSync } from "node:fs";
import { join } from "node:path";

import { afterAll, beforeAll, expect, test } from "vitest";

import { connect, type KvClient } from "../../../server/index.js";
import { PROGRAM } from "../../harness/process/processes.js";
import { byDepth } from "../../harness/runner/depth.js";
import { gateway } from "./gateway.js";
import { Child, Cluster, program, run, scratchDirectory, startEtcd } from "./harness.js";

const ETCDCTL = program("etcdctl");
const ETCDUTL = program("etcdutl");
const TIMEOUTS = ["--dial-timeout=60s", "--command-timeout=120s"];
const ALL = { key: btoa("\0"), range_end: btoa("\0") };
const LEASES = ["7", "-5", "7587869470816745732"];
const folder = scratchDirectory();

let cluster: Cluster;
let client: KvClient;
let etcd: string;
let mark: number;
let last: number;

const etcdctl = (url: string, ...args: string[]) => run(ETCDCTL, [`--endpoints=${url}`, ...TIMEOUTS, ...args]);
const revisionOf = async (url: string) => Number((await gateway(url, "kv/range", { key: btoa("a") })).header.revision);

/** Saves a snapshot from a node, and starts an etcd from it. */
async function moved(name: string): Promise<string> {
  const file = join(folder, `${name}.db`);
  await etcdctl(cluster.urlOf(2), "snapshot", "save", file);
  const { revision } = JSON.parse(await run(ETCDUTL, ["snapshot", "status", file, "-w", "json"]));
  expect(revision).toBe(await revisionOf(cluster.urlOf(2)));
  await run(ETCDUTL, ["snapshot", "restore", file, `--data-dir=${join(folder, name)}`]);
  return (await startEtcd([`--data-dir=${join(folder, name)}`])).url;
}

/** Makes the same call on both, and expects the same answer apart from its header. */
async function agree(path: string, request: object): Promise<void> {
  const ask = async (url: string) => JSON.stringify({ ...(await gateway(url, path, request)), header: null });
  expect((await ask(etcd)) === (await ask(cluster.urlOf(1))), `${path} ${JSON.stringify(request)}`).toBe(true);
}

beforeAll(async () => {
  cluster = await Cluster.start();
  client = connect({ nodes: cluster.nodes, connectTimeoutMs: 60_000 });
});

afterAll(async () => {
  await client?.close();
  await cluster?.stop();
});

test("etcd restores an empty store", async () => {
  const url = await moved("empty");
  expect(await etcdctl(url, "get", "", "--prefix")).toBe("");
  expect(await revisionOf(url)).toBe(1);
});

test("etcd restores a store whose last revision is a delete, and `kvraft backup` writes the same file", async () => {
  const { clerk } = client;
  // These fill more leaves than one branch holds.
  await Promise.all(Array.from({ length: 300 }, (_, i) => clerk.put(`large/${i}`, String(i).padEnd(30_000))));
  await Promise.all(
    Array.from({ length: byDepth(300, 2000) }, (_, i) => clerk.put(`small/${i}`, i % 2 === 0 ? "" : "é")),
  );
  await clerk.put("", "no key of etcd's");
  await clerk.put("huge", new Uint8Array(1_000_000).fill(0xff));
  for (const ID of LEASES) {
    await cluster.call(1, "lease/grant", { ID, TTL: 3000 });
    await cluster.call(1, "kv/put", { key: btoa(`w/\xff${ID}`), lease: ID });
  }
  await clerk.put("w/gone", "deleted at the mark");
  await clerk.delete("w/gone");
  mark = await revisionOf(cluster.urlOf(1));
  await cluster.call(1, "kv/compaction", { revision: mark });
  for (const text of ["a", "ü".repeat(1000), "c"]) await clerk.append("w/log", text);
  await clerk.put("w/gone", "again");
  await clerk.deleteRange("small/1");
  await clerk.delete("w/gone");
  last = await revisionOf(cluster.urlOf(1));
  etcd = await moved("full");

  const file = join(folder, "backup.db");
  await run(process.execPath, [
    PROGRAM,
    "backup",
    file,
    "--format=etcd",
    `--config=${cluster.configOf(1)}`,
    "--timeout=60s",
  ]);
  expect(readFileSync(file).equals(readFileSync(join(folder, "full.db")))).toBe(true);
});

test("it has the same keys at each revision from the compaction on, and the same leases", async () => {
  expect(await revisionOf(etcd)).toBe(last);
  await agree("kv/range", ALL);
  for (let revision = mark; revision < last; revision++) {
    await agree("kv/range", { key: btoa("s"), range_end: btoa("x"), revision });
  }
  await expect(gateway(etcd, "kv/range", { ...ALL, revision: mark - 1 })).rejects.toThrow("compacted");
  for (const ID of LEASES) {
    const lease = await gateway(etcd, "lease/timetolive", { ID, keys: true });
    expect(lease).toMatchObject({ ID, grantedTTL: "3000", keys: [btoa(`w/\xff${ID}`)] });
  }
});

test("a watch from the compaction gets every event, and an earlier one is compacted", async () => {
  const watch = (url: string, from: number) =>
    new Child(ETCDCTL, [`--endpoints=${url}`, ...TIMEOUTS, "watch", "--prefix", "w/", `--rev=${from}`]);
  const [ofEtcd, ofKvraft] = [etcd, cluster.urlOf(1)].map((url) => watch(url, mark));
  for (const each of [ofEtcd, ofKvraft]) await each.prints("again\nDELETE\nw/gone\n\n");
  expect(ofEtcd.stdout).toMatch(/^DELETE\nw\/gone/);
  expect(ofEtcd.stdout).toBe(ofKvraft.stdout);
  const late = watch(etcd, mark - 1);
  await late.ended;
  expect(late.stderr).toContain("compacted");
});

test("it goes on with the same versions, and compacts and defragments", async () => {
  await agree("kv/put", { key: btoa("w/log"), value: btoa("new"), prev_kv: true });
  await agree("kv/deleterange", { key: btoa("large/1"), range_end: btoa("large/3") });
  await gateway(etcd, "kv/compaction", { revision: last + 2, physical: true });
  await etcdctl(etcd, "defrag");
  await agree("kv/range", ALL);
});

test("a key with a TTL gets a lease of the time that it has left", async () => {
  await client.clerk.deleteRange("large/");
  await client.clerk.put("brief", "v", { ttlMs: 3_600_000 });
  const url = await moved("ttl");
  const [{ lease: ID }] = (await gateway(url, "kv/range", { key: btoa("brief") })).kvs;
  const { grantedTTL } = await gateway(url, "lease/timetolive", { ID });
  expect(Number(grantedTTL)).toSatisfy((seconds) => seconds > 3000 && seconds <= 3600);
});
