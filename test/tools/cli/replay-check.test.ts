// @module-tag slow
// A log that compares long text with a damaged copy. test/stored/damaged-text.test.ts opens such a log of 0.5.0.

import { readdirSync } from "node:fs";
import { join } from "node:path";

import { expect, test, vi } from "vitest";

import { connect, openStore } from "../../../server/index.js";
import { kvraft } from "../../harness/process/command-line.js";
import { scratch, TestNodes } from "../../harness/process/nodes.js";
import { Program } from "../../harness/process/processes.js";

const TEXT = "Ж".repeat(512);
const DAMAGED = `${TEXT.slice(1)}\0\0`;
const WARNING = [expect.stringContaining('compares the key "t/стр"'), "KvraftWarning"];

const spyOnWarnings = () => vi.spyOn(process, "emitWarning").mockImplementation(() => {});

async function compareTwice(kv, value, operand): Promise<void> {
  await kv.put("t/стр", value);
  for (let i = 0; i < 2; i++) await kv.compare([["t/стр", "value", "=", operand]], [["put", "t/swapped", "yes"]]);
}

async function directoryWith(value, operand): Promise<string> {
  const dataDir = scratch();
  await using kv = await openStore({ dataDir });
  await compareTwice(kv, value, operand);
  return dataDir;
}

test.each([
  ["a tail of zero bytes", true, TEXT, DAMAGED],
  ["zero bytes before an append", true, `${TEXT}!`, `${DAMAGED}!`],
  ["text that has those zero bytes too", false, DAMAGED, DAMAGED],
  ["other text", false, `a${TEXT}`, `b${DAMAGED}`],
  ["text below 1 KiB", false, TEXT.slice(1), DAMAGED.slice(1)],
  ["bytes", false, Buffer.from(TEXT), Buffer.from(DAMAGED)],
])("a replay decides as before, and warns once of %s: %s", async (_, warns, value, operand) => {
  using warn = spyOnWarnings();
  const dataDir = await directoryWith(value, operand);
  expect(warn).not.toHaveBeenCalled();
  await using kv = await openStore({ dataDir });
  expect(await kv.get("t/swapped")).toBe(value === operand ? "yes" : "");
  expect(warn.mock.calls).toEqual(warns ? [WARNING] : []);
});

test.each([
  ["no", DAMAGED],
  ["otherwise an", TEXT],
])("that run takes %s early or closing snapshot", async (_, operand) => {
  using _warn = spyOnWarnings();
  const dataDir = await directoryWith(TEXT, operand);
  const hasSnapshot = () => readdirSync(join(dataDir, "node-1/kv")).some((name) => name.includes("snap"));
  const kv = await openStore({ dataDir, maxHistoryBytes: 1000 });
  for (let i = 0; i < 150; i++) await Promise.all(Array.from({ length: 1000 }, () => kv.increment("n")));
  await expect.poll(hasSnapshot).toBe(operand === TEXT);
  await kv.close();
  expect(hasSnapshot()).toBe(operand === TEXT);
});

test.each([
  [true, DAMAGED],
  [false, TEXT],
])("a restore replays the log of a directory's backup, and warns: %s", async (warns, operand) => {
  const file = join(scratch(), "kv.backup");
  await kvraft(["backup", file, "--from-dir", await directoryWith(TEXT, operand)]);
  const restored = await kvraft(["restore", file, "--data-dir", scratch()]);
  expect(restored).toMatchObject({ code: 0, err: warns ? WARNING[0] : expect.not.stringContaining("compares") });
});

test("kvraft cluster --from warns too", async () => {
  const source = await directoryWith(TEXT, DAMAGED);
  const program = new Program(["cluster", "--from", source, "--data-dir", scratch(), "--port", "0", "--size", "1"]);
  await program.event(({ event }) => event === "ready");
  await program.kill("SIGINT");
  expect(program.stderr).toEqual(WARNING[0]);
});

test("kvraft cluster shows the warning of a node", async () => {
  const dataDir = await directoryWith(TEXT, DAMAGED);
  const program = new Program(["cluster", "--data-dir", dataDir, "--port", "0", "--size", "1"]);
  expect(await program.event(({ event }) => event === "warning")).toMatchObject({ id: 1, text: WARNING[0] });
  await program.kill("SIGINT");
});

test("a shard's replay warns too", async () => {
  using warn = spyOnWarnings();
  const nodes = await TestNodes.start(1);
  await using client = connect({ nodes: nodes.addresses, connectTimeoutMs: Infinity });
  await client.shards.init({ count: 2 });
  await client.shards.join("self", nodes.node(1).status().address);
  await compareTwice(client.clerk, TEXT, DAMAGED);
  await nodes.stop(1);
  await nodes.start(1);
  expect(await client.clerk.get("t/swapped")).toBe("");
  expect(warn.mock.calls).toContainEqual(WARNING);
});
