import { expect, test } from "vitest";

import { visible } from "../../tools/cli/visible.js";
import { kvraft } from "../harness/process/command-line.js";
import { TestNodes } from "../harness/process/nodes.js";

/** Escape sequences that clear the screen and set the window title, followed by their one-character (C1) forms. */
const ORDERS = "\u001B[2J\u001B]0;mine\u0007\u009B2J\u007F\r";
const SHOWN = "\\u001b[2J\\u001b]0;mine\\u0007\\u009b2J\\u007f\\u000d";

test("keys and values cannot inject terminal escape sequences", async () => {
  const nodes = await TestNodes.start(1);
  const environment = { KVRAFT_NODES: nodes.addresses.map(({ host, port }) => `${host}:${port}`).join(",") };
  const value = `a\tb\n${ORDERS}`;
  await nodes.node(1).clerk.put("k", value);
  const seen = `a\tb\n${SHOWN}`;
  expect((await kvraft(["get", "k"], environment)).out).toBe(`${seen}\n`);
  expect((await kvraft(["get", ORDERS], environment)).err).toBe(`no key "${SHOWN}"\n`);
  expect((await kvraft(["cas", "k", "x", "y"], environment)).err).toContain(SHOWN.replace("\\u000d", "\\r"));
  const { err } = await kvraft(["get", "k", "--group", ORDERS], environment);
  expect(err).toContain(SHOWN);
  // A pipe or file gets the value byte for byte, and JSON output still parses to the same value.
  expect((await kvraft(["get", "k"], environment, { isTerminal: false })).out).toBe(value);
  const { out } = await kvraft(["get", "k", "--json"], environment);
  expect(JSON.parse(out)).toEqual({ key: "k", value, version: 1 });
  for (const text of [out, err]) expect(text).not.toMatch(/(?!\n)\p{Cc}/u);
});

test("a bidirectional override cannot reorder a line", () => {
  expect(visible("a\u202Eb\u2066c \u05D0")).toBe("a\\u202eb\\u2066c \u05D0");
});
