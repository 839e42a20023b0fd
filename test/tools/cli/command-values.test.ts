// @module-tag slow

import { expect, test } from "vitest";

import { keyFromBytes } from "../../../kvraft/index.js";
import { cellOf } from "../../../tools/cli/keys/cells.js";
import { parseTransaction } from "../../../tools/cli/keys/txn.js";
import { kvraft } from "../../harness/process/command-line.js";
import { TestNodes } from "../../harness/process/nodes.js";

const BYTES = Buffer.of(255, 0, 1);
const addressOf = ({ addresses: [first] }: TestNodes): Record<string, string> => ({
  KVRAFT_NODES: `${first?.host}:${first?.port}`,
});

test("every short string comes back from its cell", () => {
  const decode = (cell: string): string =>
    cell.replace(/\\(?:[\\nt]|u00[\da-f]{2}|U(0010fe[\da-f]{2}))/g, (escape, code?: string) =>
      code === undefined ? (JSON.parse(`"${escape}"`) as string) : String.fromCodePoint(parseInt(code, 16)),
    );
  const parts = ["", "\\", "n", "\n", "\t", "x", "u000d", "\r", " ", "(absent)", "\u{10feff}", "U0010feff"];
  const texts = parts.flatMap((a) => parts.flatMap((b) => parts.flatMap((c) => parts.map((d) => a + b + c + d))));
  for (const isTable of [false, true]) {
    const isWrong = (text: string): boolean => {
      const cell = cellOf(text, isTable);
      return decode(isTable ? cell.trim() : cell) !== text || /^\\x|^\(absent\)$|\p{Cc}/u.test(cell);
    };
    expect(texts.filter(isWrong)).toEqual([]);
  }
  for (const text of ["C:\\data\\users", '{"a":"\\"b\\""}']) expect(cellOf(text)).toBe(text);
  expect(cellOf(keyFromBytes(Uint8Array.of(0x61, 0x80, 0xff)))).toBe("a\\U0010fe80\\U0010feff");
});

test("the commands read and write bytes", async () => {
  const nodes = await TestNodes.start(1);
  const story: [args: string[], code: number, out: string | RegExp, input?: Buffer][] = [
    [["put", "a", "-"], 0, "ok\n", BYTES],
    [["get", "a"], 0, "\xff\x00\x01"],
    [["get", "a", "--json"], 0, '{"key":"a","base64":"/wAB","version":1}\n'],
    [["put", "b", "/wAB", "--base64"], 0, "ok\n"],
    [["cas", "b", "\\xff0001", "00", "--hex"], 0, /^ok/],
    [["cas", "b", "x", "y", "--json"], 1, /"base64":"AA=="/],
    [["put", "c", "hi", "--bytes"], 0, "ok\n"],
    [["put", "d", "\\x6869"], 0, "ok\n"],
    [["list"], 0, "a\t\\xff0001\nb\t\\x00\nc\t\\x6869\nd\t\\\\x6869\n"],
    [["txn", "IF value a = hex ff0001", "then put e base64 AQ==", "get e", "get f"], 0, /\ne\t\\x01\nf\t\(absent\)\n$/],
    [["txn", "--json"], 0, /"base64":"\/wAB"/, Buffer.from("\ufeff# a comment\r\nget a\r\n", "utf16le")],
    [["txn", "put t v ttl 1h", "put gone v ttl 1ms"], 0, /^ok/],
    [["--json", "list", "t"], 0, /"key":"t"/],
    [["put", "k", "f", "--hex"], 2, ""],
    [["put", "k", "a!", "--base64"], 2, ""],
    [["append", "a", "-"], 2, "", BYTES],
  ];
  for (const [args, code, out, input = Buffer.of()] of story) {
    const expected = { code, out: typeof out === "string" ? out : expect.stringMatching(out) };
    expect(await kvraft(args, addressOf(nodes), { input, isTerminal: false }), args.join(" ")).toMatchObject(expected);
  }
  await expect.poll(() => nodes.node(1).clerk.entry("gone"), { timeout: 20_000 }).toBeNull();
  expect(await kvraft(["get", "a"], addressOf(nodes))).toMatchObject({ out: "\\xff0001\n" });
});

test("list prints every key, however many replies that takes", async () => {
  const nodes = await TestNodes.start(1);
  const keys = ["a", "b", "c", "d", "e"];
  await Promise.all(keys.map((key) => nodes.node(1).clerk.put(key, "v".repeat(600_000))));
  const { out } = await kvraft(["list"], addressOf(nodes), { isTerminal: false });
  expect(out.match(/^./gm)).toEqual(keys);
});

test("a put in a transaction takes a ttl with a unit, and its words stay usable as text", () => {
  const { steps } = parseTransaction(["put k v ttl 10s", "put k hex ttl 1m", "put k ttl", "put k \\xff"]);
  expect(steps).toEqual([
    ["put", "k", "v", { ttlMs: 10_000 }],
    ["put", "k", "hex", { ttlMs: 60_000 }],
    ["put", "k", "ttl"],
    ["put", "k", "\\xff"],
  ]);
  expect(() => parseTransaction(["put k v ttl 60"])).toThrow(/give the ttl a unit, as in 60s/);
});

test("every command ends at --timeout if there is no majority", async () => {
  const nodes = await TestNodes.start(3, { electionTimeout: 100 });
  await Promise.all([2, 3].map((id) => nodes.node(id).close({ timeoutMs: 0 })));
  const lines = ["get k", "put k v", "append k v", "del k", "cas k a b", "list", "watch", "transfer 2", "bench"];
  const commands = [...lines.map((line) => line.split(" ")), ["txn", "get k"]];
  const codeOf = async (args: string[]): Promise<number> =>
    (await kvraft([...args, "--timeout", "300ms"], addressOf(nodes))).code;
  const codes = await Promise.all(commands.map(codeOf));
  // A node that still leads refuses the transfer instead.
  expect(commands.filter(([name], i) => codes[i] !== 3 && !(name === "transfer" && codes[i] === 4))).toEqual([]);
});
