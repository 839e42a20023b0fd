// @module-tag slow
// Copies of a store's directory on the real file system. ../simulated/node/identity/cut-log.test.ts has clusters.

import { cpSync, readdirSync, readFileSync, rmSync, statSync, symlinkSync, truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";

import { describe, expect, test } from "vitest";

import { ENGINE_NAMES } from "../../../server/config/settings.js";
import { backupFromDirectory, countKeys, inspect, openStore, restore, startNode } from "../../../server/internal.js";
import { nodeDisk } from "../../../storage/index.js";
import { collect } from "../../harness/backups.js";
import { kvraft } from "../../harness/process/command-line.js";
import { scratch } from "../../harness/process/nodes.js";
import { sharer } from "../../harness/process/sharers.js";
import { smallDisks } from "../../harness/process/small-disks.js";
import { testVariants } from "../../harness/runner/variants.js";

const groupOf = (dataDir) => join(dataDir, "node-1", "kv");

function newestLogOf(dataDir) {
  const names = readdirSync(groupOf(dataDir)).filter((name) => name.startsWith("wal-"));
  return join(groupOf(dataDir), names.toSorted().at(-1));
}

async function writeOrders(store, from, to) {
  for (let i = from; i < to; i++) await store.put(`orders/${i}`, `order ${i} `);
}

async function closedStore(options = {}) {
  const dataDir = scratch();
  await using store = await openStore({ dataDir, ...options });
  await writeOrders(store, 0, 20);
  return dataDir;
}

function cutAt(dataDir, text) {
  const log = newestLogOf(dataDir);
  truncateSync(log, readFileSync(log).indexOf(text));
}

function copyOf(dataDir, copy = scratch()) {
  cpSync(dataDir, copy, { recursive: true, filter: (file) => !file.includes(".sock") });
  return copy;
}

function contentsOf(dataDir) {
  const paths = readdirSync(dataDir, { recursive: true }).map((name) => join(dataDir, name));
  return paths.toSorted().map((path) => [path, statSync(path).isFile() && readFileSync(path).toString("base64")]);
}

async function countOrders(dataDir, options = {}) {
  await using store = await openStore({ dataDir, ...options });
  return await countKeys(store, "orders/");
}

/** Runs the command that an error prints, and restores its backup. */
async function followSalvage(message, engine = "raft") {
  const [, flags] = /"kvraft backup salvaged.backup ([^"]*)"/.exec(message);
  const file = join(scratch(), "salvaged.backup");
  const { code, err } = await kvraft(["backup", file, ...flags.trim().split(" ")]);
  expect(code).toBe(0);
  const dataDir = scratch();
  await restore([readFileSync(file)], { dataDir, engine });
  return { report: err, orders: await countOrders(dataDir, { engine }) };
}

describe("the log of a closed store that is cut short", () => {
  testVariants(ENGINE_NAMES)(
    "is refused and left alone, and the error's command saves the rest (%s)",
    async (engine) => {
      const dataDir = await closedStore({ engine });
      cutAt(dataDir, "order 10 ");
      const before = contentsOf(dataDir);

      const error = await openStore({ dataDir, engine }).catch((thrown) => thrown);
      expect(error).toMatchObject({ code: "CORRUPT_LOG", file: newestLogOf(dataDir) });
      expect(error.message).toMatch(/interrupted copy, or it was copied before that stop/);
      await expect(openStore({ dataDir, engine, shared: true })).rejects.toMatchObject({ code: "CORRUPT_LOG" });
      expect(contentsOf(dataDir)).toEqual(before);

      const { report, orders } = await followSalvage(error.message, engine);
      expect(report).toMatch(/lacks all writes after entry \d+/);
      expect(orders).toBe(10);
    },
  );

  test("is found at every length, also if it ends with a whole record or with zeros", async () => {
    const dataDir = await closedStore();
    const log = newestLogOf(dataDir);
    const whole = readFileSync(log);
    const { bytes } = JSON.parse(readFileSync(join(dataDir, "node-1/node.json"), "utf8")).ends.kv;
    const codeWith = async (content) => {
      writeFileSync(log, content);
      return (await inspect(groupOf(dataDir))).problem?.code;
    };
    for (let length = 0; length <= bytes - 8; length += 8) {
      expect(await codeWith(whole.subarray(0, length))).toBe("CORRUPT_LOG");
      expect(await codeWith(Buffer.from(whole).fill(0, length))).toBe("CORRUPT_LOG");
    }
    expect(await codeWith(whole.subarray(0, bytes - 1))).toBe("CORRUPT_LOG");
    expect(await codeWith(whole.subarray(0, bytes))).toBeUndefined();
  });

  test("is refused by every command that reads the directory", async () => {
    const dataDir = await closedStore();
    cutAt(dataDir, "order 10 ");
    const before = contentsOf(dataDir);
    const commands = [
      ["inspect", dataDir],
      ["backup", join(scratch(), "file"), "--from-dir", dataDir],
      ["cluster", "--from", dataDir, "--data-dir", scratch()],
      ["get", "orders/1", "--data-dir", dataDir],
    ];
    for (const command of commands) {
      const { code, out, err } = await kvraft(command);
      expect([command[0], code]).toEqual([command[0], 5]);
      expect(out + err).toContain("at the last clean stop");
      expect(out + err).toContain(`--from-dir ${join(dataDir, "node-1")} --salvage`);
      expect(out).not.toMatch(/^usable|will be cut off/m);
    }
    expect(contentsOf(dataDir)).toEqual(before);
  });
});

test("a restored directory is guarded before its first start", async () => {
  const restored = scratch();
  await restore(backupFromDirectory(await closedStore()), { dataDir: restored });

  const cut = copyOf(restored);
  const { bytes } = JSON.parse(readFileSync(join(cut, "node-1/node.json"), "utf8")).ends.kv;
  truncateSync(newestLogOf(cut), bytes - 1);
  await expect(openStore({ dataDir: cut })).rejects.toMatchObject({ code: "CORRUPT_LOG" });

  rmSync(groupOf(restored), { recursive: true });
  await expect(openStore({ dataDir: restored })).rejects.toMatchObject({ code: "DATA_LOST" });
});

test.each([
  ["a group's only log", (dataDir) => rmSync(newestLogOf(dataDir)), /wal-0+1.log is missing/],
  ["node.json", (dataDir) => rmSync(join(dataDir, "node-1/node.json")), /node.json is missing or damaged/],
  ["half of node.json", (dataDir) => truncateSync(join(dataDir, "node-1/node.json"), 99), /node.json is missing or/],
])("inspect fails for a copy that lacks %s", async (_, harm, expected) => {
  const dataDir = scratch();
  const nodes = [{ id: 1, host: "127.0.0.1", port: 0 }];
  await (await startNode({ dataDir, myid: 1, nodes, groups: ["kv", "second"] })).close();
  expect((await kvraft(["inspect", dataDir])).code).toBe(0);
  harm(dataDir);
  expect(await kvraft(["inspect", dataDir])).toMatchObject({ code: 5, out: expect.stringMatching(expected) });
});

test("inspect finds a cut log through a symbolic link", async () => {
  const dataDir = await closedStore();
  cutAt(dataDir, "order 10 ");
  const link = join(scratch(), "link");
  symlinkSync(groupOf(dataDir), link, "junction");
  expect((await inspect(link)).problem).toMatchObject({ code: "CORRUPT_LOG" });
});

test("a closed store without its newest segment is refused by an inspection and a backup too", async () => {
  const dataDir = await closedStore();
  const olderLog = readFileSync(newestLogOf(dataDir));
  const olderPath = newestLogOf(dataDir);
  await growUntilRotation(dataDir);
  for (const name of readdirSync(groupOf(dataDir))) rmSync(join(groupOf(dataDir), name));
  writeFileSync(olderPath, olderLog);

  expect((await inspect(groupOf(dataDir))).problem).toMatchObject({
    code: "DATA_LOST",
    message: expect.stringMatching(/interrupted copy, or its folder was copied before the node had stopped/),
  });
  await expect(collect(backupFromDirectory(dataDir))).rejects.toMatchObject({ code: "DATA_LOST" });
});

async function growUntilRotation(dataDir) {
  const first = newestLogOf(dataDir);
  await using store = await openStore({ dataDir, maxRaftState: 10_000 });
  while (newestLogOf(dataDir) === first) await store.put("large", "x".repeat(500_000));
}

test("a copy during which the store has stopped is refused, and its salvage has every earlier write", async () => {
  const dataDir = scratch();
  const store = await openStore({ dataDir });
  await writeOrders(store, 0, 20);
  const copy = copyOf(dataDir);
  await writeOrders(store, 20, 25);
  await store.close();
  cpSync(join(dataDir, "node-1/node.json"), join(copy, "node-1/node.json"));

  const error = await openStore({ dataDir: copy }).catch((thrown) => thrown);
  expect(error.code).toBe("CORRUPT_LOG");
  expect((await followSalvage(error.message)).orders).toBe(20);
});

describe("an intact store opens", () => {
  test("after later writes and a kill, and a cut before its last clean stop is still found", async () => {
    const dataDir = await closedStore();
    const { kill } = await sharer(dataDir, "await kv.put('orders/20', 'order 20 '); stay()");
    await kill();
    const cut = copyOf(dataDir);
    cutAt(cut, "order 10 ");

    expect(await countOrders(dataDir)).toBe(21);
    await expect(openStore({ dataDir: cut })).rejects.toMatchObject({ code: "CORRUPT_LOG" });
  });

  test("after a compaction", async () => {
    const dataDir = await closedStore();
    await growUntilRotation(dataDir);
    expect(await countOrders(dataDir)).toBe(20);
    expect(await countOrders(dataDir)).toBe(20);
  });

  test("after a restore", async () => {
    const dataDir = scratch();
    await restore(backupFromDirectory(await closedStore()), { dataDir });
    expect(await countOrders(dataDir)).toBe(20);
    expect(await countOrders(dataDir)).toBe(20);
  });

  test("without a report of damage if its previous process stops while it starts", async () => {
    const dataDir = scratch();
    const previous = await openStore({ dataDir });
    await writeOrders(previous, 0, 20);
    const disk = Object.create(nodeDisk);
    // A start locks the logs after it has read node.json.
    disk.lock = (directory) => previous.close().then(() => nodeDisk.lock(directory));
    const lines = [];
    const note = (_fields, line) => lines.push(line);
    const logger = { debug() {}, info() {}, warn: note, error: note };

    expect(await countOrders(dataDir, { disk, logger })).toBe(20);
    expect(lines).toEqual([]);
  });
});

test("a closed log has a size that it never had while it was open, so a second rsync copies it", async () => {
  const dataDir = scratch();
  const earlierSizes = new Set();
  for (let run = 0; run < 3; run++) {
    const store = await openStore({ dataDir });
    for (let i = 0; i < 20; i++) {
      await store.increment("invoice");
      earlierSizes.add(statSync(newestLogOf(dataDir)).size);
    }
    await store.close();
    const { size } = statSync(newestLogOf(dataDir));
    expect(earlierSizes).not.toContain(size);
    earlierSizes.add(size);
  }
});

test("a store without a reserve opens, reads and deletes after its disk has filled while it was closed", async ({
  skip,
}) => {
  const dataDir = scratch();
  const starter = smallDisks()[0].starterFor?.(dataDir) ?? skip("no tmpfs can be mounted");
  const before = `
    const { execFileSync } = await import("node:child_process");
    const { rmSync, statfsSync } = await import("node:fs");
    const dataDir = ${JSON.stringify(dataDir)};
    const first = await openStore({ dataDir });
    for (let i = 0; i < 60; i++) await first.put("orders/" + i, "v");
    await first.close();
    rmSync(dataDir + "/node-1/_reserve", { force: true });
    const { blocks, bfree, bsize } = statfsSync(dataDir);
    execFileSync("mount", ["-o", "remount,size=" + (blocks - bfree) * bsize, dataDir])`;
  const code = `
    if ((await kv.get("orders/0")) !== "v") process.exit(1);
    for (let i = 0; i < 60; i++) await kv.delete("orders/" + i, { timeoutMs: 20_000 });
    await kv.close()`;
  const { ended } = await sharer(dataDir, code, { before, store: { shared: false }, starter });
  expect(await ended).toBe(0);
});
