// @module-tag slow

import { join } from "node:path";

import { expect, onTestFinished, test, vi } from "vitest";

import { emitWarning, KvraftError, visible } from "../../runtime/index.js";
import { checkStateMachine } from "../../testing/index.js";
import { warn } from "../../tools/cli/command.js";
import { table } from "../../tools/cli/table.js";
import { kvraft } from "../harness/process/command-line.js";
import { scratch, TestNodes } from "../harness/process/nodes.js";
import { Sum } from "../harness/sim/sum.js";

/** Escape sequences that clear the screen and set the window title, followed by their one-character (C1) forms. */
const ORDERS = "\u001B[2J\u001B]0;mine\u0007\u009B2J\u007F\r";
const SHOWN = "\\u001b[2J\\u001b]0;mine\\u0007\\u009b2J\\u007f\\u000d";
const QUOTED = `"${SHOWN.replace("\\u000d", "\\r")}"`;
const CONTROL = /(?!\n)\p{Cc}/u;

const environmentOf = (nodes: TestNodes) => ({
  KVRAFT_NODES: nodes.addresses.map(({ host, port }) => `${host}:${port}`).join(","),
});

test("keys and values cannot inject terminal escape sequences", async () => {
  const nodes = await TestNodes.start(1);
  const environment = environmentOf(nodes);
  const value = `a\tb\n${ORDERS}`;
  await nodes.node(1).clerk.put("k", value);
  const seen = `a\tb\n${SHOWN}`;
  expect((await kvraft(["get", "k"], environment)).out).toBe(`${seen}\n`);
  expect((await kvraft(["get", ORDERS], environment)).err).toBe(`no key ${QUOTED}\n`);
  expect((await kvraft(["cas", "k", "x", "y"], environment)).err).toContain(QUOTED.slice(1));
  const { err } = await kvraft(["get", "k", "--group", ORDERS], environment);
  expect(err).toContain(SHOWN);
  // A pipe or file gets the value byte for byte, and JSON output still parses to the same value.
  expect((await kvraft(["get", "k"], environment, { isTerminal: false })).out).toBe(value);
  const { out } = await kvraft(["get", "k", "--json"], environment);
  expect(JSON.parse(out)).toEqual({ key: "k", value, version: 1 });
  for (const text of [out, err]) expect(text).not.toMatch(CONTROL);
});

test("an argument cannot add a line to a command's message", async () => {
  const environment = environmentOf(await TestNodes.start(1));
  const text = `a\nforged${ORDERS}`;
  for (const args of [
    ["get", text],
    ["del", text],
    ["del", text, "--prefix"],
    ["ttl", text],
    ["touch", text, "1s"],
    ["cas", text, "x", "y"],
    ["list", text],
    ["list", "--after", text],
    ["list", "p/", "--from", text],
    ["usage", text],
    ["lock", text],
    ["leases", text],
    ["leases", "revoke", text],
    ["member", text],
    ["user", text],
    ["shards", text],
    ["get", "k", "--group", text],
    ["get", "k", "--config", text],
    ["inspect", text],
    ["import", text],
    ["check", text],
    [text],
  ]) {
    const { out, err } = await kvraft(args, environment);
    expect.soft(out + err, args[0]).toContain("a\\nforged");
    expect.soft(out + err, args[0]).not.toMatch(CONTROL);
  }
});

test("stored names cannot add a line to any report", { tags: "slow" }, async () => {
  const nodes = await TestNodes.start(1);
  const { clerk } = nodes.node(1);
  const text = "a\nforged";
  await clerk.put(`${text}/${text}`, text);
  await using _lock = await clerk.lock(text);
  // The second run shows that the first has been recorded.
  let runs = 0;
  await using _job = clerk.every(text, 100, () => void runs++);
  await vi.waitUntil(() => runs >= 2, { timeout: 60_000 });

  const backup = join(scratch(), "kv.backup");
  await kvraft(["backup", backup], environmentOf(nodes));
  const restore = ["restore", backup, "--data-dir", scratch()];
  for (const args of [["inspect", backup], restore, ["list"], ["usage"], ["locks"], ["export"]]) {
    const { out, err } = await kvraft(args, environmentOf(nodes));
    expect.soft(out, args[0]).toContain("a\\nforged");
    expect.soft(out + err, args[0]).not.toMatch(/^\s*forged/m);
  }
});

test("neither can a table's cell or a command's warning", () => {
  expect(table([["a\nb", "c"]])).toBe("a\\nb  c");
  const err = vi.fn<(text: string) => void>();
  warn({ err }, "a\nb");
  expect(err.mock.calls).toEqual([["kvraft: warning: a\\nb\n"]]);
});

class Throwing extends Sum {
  override apply(): never {
    throw new Error(`\u001B[31mred\u001B[0m\nforged${ORDERS}`);
  }
}

test("what a state machine throws cannot add a line to a report", { tags: "slow" }, async () => {
  const nodes = await TestNodes.start(1, { stateMachines: { sum: new Throwing() } });
  nodes.node(1).on("error", () => {});
  await expect(nodes.node(1).rsm("sum").submit(1, { timeoutMs: 1000 })).rejects.toThrow();
  for (const args of [["status"], ["member", "list"], ["status", "--can-stop", "1"], ["verify"]]) {
    const { out, err } = await kvraft(args, environmentOf(nodes));
    if (args.join() === "status") expect(out).toContain("\\nforged");
    expect.soft(out + err, args.join(" ")).not.toMatch(/^forged/m);
    expect.soft(out + err, args.join(" ")).not.toMatch(CONTROL);
  }
});

test("checkStateMachine repeats a thrown message without its colours and orders", { tags: "slow" }, async () => {
  const { message } = await checkStateMachine({ machine: () => new Throwing(), command: () => 1 }).catch((e) => e);
  expect(message).toContain("threw Error: red\n");
  expect(message).not.toMatch(CONTROL);
});

test("the library's errors and warnings escape what they quote", async () => {
  const { clerk } = (await TestNodes.start(1)).node(1);
  await clerk.put(ORDERS, "text");
  await expect(clerk.increment(ORDERS)).rejects.toThrow(QUOTED);
  await expect(clerk.put("k", "v", { ttlMs: "\u009B" })).rejects.toThrow('"\\u009b"');

  const emit = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
  onTestFinished(() => emit.mockRestore());
  emitWarning(`${ORDERS}\nforged`);
  expect(emit).toHaveBeenCalledWith(`${SHOWN}\\nforged`, "KvraftWarning");
});

test("a bidirectional override cannot reorder a line", () => {
  expect(visible("a\u202Eb\u2066c \u05D0")).toBe("a\\u202eb\\u2066c \u05D0");
});

test("a program's own subclass of KvraftError keeps its message", () => {
  class OwnError extends KvraftError {}
  expect(new OwnError("OWN", "a\r\nb").message).toBe("a\r\nb");
});
