// Follows the manual for a store in which 0.5.0 has compared text that it had damaged. Before Node 25.4 it damages
// nothing, and the same steps must then lose nothing and cause no warning.

import { cpSync } from "node:fs";
import { join } from "node:path";

import { expect, onTestFinished, test } from "vitest";

import { readText } from "../harness/documents.js";
import { freePorts, scratch } from "../harness/process/nodes.js";
import { Build, current, RELEASE_0_5 } from "./build.js";

const IS_AFFECTED = process.versions.node.localeCompare("25.4", "en", { numeric: true }) >= 0;
const TEXT = "Жизнь".repeat(300);
const ORDERS = 20;
const WHOLE = { orders: ORDERS, warnings: [] };
const old = Build.of(RELEASE_0_5);

async function serve(build: Build, dataDir: string) {
  const [port, etcdPort] = await freePorts(2);
  const nodes = `1=127.0.0.1:${port}`;
  const node = await build.load("kvraft/server").startNode({ nodes, myid: 1, dataDir, etcdPort });
  onTestFinished(() => node.close());
  await node.clerk.get("balance");
  const run = async (...args: string[]) =>
    expect(await build.run(...args, "--nodes", nodes, "--timeout", "60s")).toMatchObject({ exit: 0 });
  return { node, etcdPort, run };
}

/** Swaps long text by comparing the value that it has read, and then commits transactions on other keys. */
async function runOldRelease(dataDir: string) {
  const server = await serve(old, dataDir);
  const { clerk } = server.node;
  await clerk.put("note", TEXT, { ttlMs: 3_600_000 });
  await clerk.put("page", TEXT);
  const key = btoa("page");
  const compare = [{ key, target: "VALUE", value: Buffer.from(await clerk.get("page")).toString("base64") }];
  const body = JSON.stringify({ compare, success: [{ request_put: { key, value: btoa("edited") } }] });
  const reply = await fetch(`http://127.0.0.1:${server.etcdPort}/v3/kv/txn`, { method: "POST", body });
  expect(await reply.json()).toMatchObject({ succeeded: true });
  await clerk.put("balance", "0");
  for (let i = 0; i < ORDERS; i++) {
    await clerk.transaction(async (tx) => {
      tx.put("balance", String(Number(await tx.get("balance")) + 1));
      tx.put(`orders/${i}`, "lamp");
    });
  }
  return server;
}

async function upgraded(dataDir: string, use = async (_kv) => {}) {
  const warnings: string[] = [];
  const warn = (_, text: string) => text.includes("may be missing") && warnings.push(text);
  const logger = { debug() {}, info() {}, error() {}, warn };
  await using kv = await current.load("kvraft/server").openStore({ dataDir, logger });
  await use(kv);
  return { orders: (await kv.list("orders/")).entries.length, warnings };
}

test("the safe order of the upgrade page keeps every transaction, and a repaired key keeps its TTL", async () => {
  const dataDir = scratch();
  const { node, run } = await runOldRelease(dataDir);
  const [section] = /## From 0\.5\.0.*?\*\*Operators/s.exec(readText("docs/operate/older-upgrades.md"));
  for (const [, command, file] of section.matchAll(/npx kvraft (\w+) ?(.*)/g)) {
    await run(command, ...(file === "" ? [] : [join(scratch(), file)]));
  }
  await node.close();

  const repair = async (kv) => {
    expect((await kv.get("note")).includes("\0")).toBe(IS_AFFECTED);
    await kv.put("note", TEXT, { keepTtl: true });
    expect(await kv.entry("note")).toMatchObject({ value: TEXT, ttlMs: 3_600_000 });
  };
  expect(await upgraded(dataDir, repair)).toEqual(WHOLE);
});

test("a plain upgrade warns, its way back restores every transaction, and a snapshot ends the warning", async () => {
  const dataDir = scratch();
  await (await runOldRelease(dataDir)).node.close();
  // So many writes would make `close` take a snapshot.
  const write = (kv) => Promise.all(Array.from({ length: 20_000 }, () => kv.increment("visits")));
  const lost = { orders: 0, warnings: [expect.stringContaining('the key "page"')] };
  expect(await upgraded(dataDir, write)).toEqual(IS_AFFECTED ? lost : WHOLE);

  const copy = scratch();
  const file = join(scratch(), "kv.backup");
  const restored = scratch();
  cpSync(dataDir, copy, { recursive: true });
  await (await serve(old, copy)).run("backup", file);
  expect(await current.run("restore", file, "--data-dir", restored, "--nodes", "1=127.0.0.1:7001")).toMatchObject({
    exit: 0,
  });
  expect(await upgraded(restored)).toEqual(WHOLE);

  const { node, run } = await serve(current, dataDir);
  await run("snapshot", "--group", "kv");
  await node.close();
  expect((await upgraded(dataDir)).warnings).toEqual([]);
});
