// @module-tag slow
// Input that is too deep, too large or not text gets one short line and the exit code 2. input-memory.test.ts has the
// inputs that need a process of their own.

import { join } from "node:path";

import { expect, test } from "vitest";

import { nearest } from "../../../runtime/index.js";
import { readScript } from "../../../tools/visualizer/index.js";
import { kvraft } from "../../harness/process/command-line.js";
import { scratch } from "../../harness/process/nodes.js";
import {
  CHECK,
  expectRefusal,
  fileWith,
  filled,
  IMPORT,
  MIB,
  OF_JSON,
  PUT,
  SERVE,
  TXN,
  type Arguments,
} from "./input-commands.js";

const run = (args: Arguments, contents: string | Buffer) =>
  kvraft(filled(args, fileWith(contents)), {}, { input: new Uint8Array(Buffer.from(contents)) });
const nested = (levels: number): string => "[".repeat(levels) + "]".repeat(levels);

test.each([...OF_JSON, IMPORT, CHECK].map((args) => [args]))("%j refuses deep nesting", async (args) => {
  expectRefusal(await run(args, `{"value":${nested(20_000)}}`), "nested more than 100 levels deep");
});

test("a history may have 100 levels in each syntax, and no more", async () => {
  const forms = [
    (value: string) => `{"process":0,"type":"invoke","f":"write","value":${value}}`,
    (value: string) => `{:process 0, :type :invoke, :f :write, :value ${value}}`,
    (value: string) => `0\t:invoke\t:write\t${value}`,
  ];
  for (const form of forms) {
    expect(await run(CHECK, form(nested(99)))).toMatchObject({ err: "" });
    expectRefusal(await run(CHECK, form(nested(100))), "line 1: it is nested more than 100 levels");
    expectRefusal(await run([...CHECK, "--initial", nested(20_000)], form("1")), "--initial: it is nested");
  }
});

test.each([...OF_JSON, ["sweep", "--also", "FILE"], [...PUT, "-", "--hex"], TXN, IMPORT, CHECK].map((args) => [args]))(
  "%j refuses Latin-1 with the cause",
  async (args) => expectRefusal(await run(args, Buffer.from('{"é":1}', "latin1")), "it is not UTF-8 text; save it"),
);

test.each([
  [["sweep", "--also", "FILE"], 4],
  [[...PUT, "--file", "FILE"], 16],
  [[...PUT, "-"], 16],
])("%j stops reading after %i MiB", async (args, limit) => {
  expectRefusal(await run(args, Buffer.alloc(limit * MIB + 1)), `it is larger than ${limit} MiB`);
});

test("a transaction has a limit on its lines, and may quote any word", async () => {
  expectRefusal(await run(TXN, "get k\n".repeat(10_001)), '"then" has more than 10000 lines');
  expectRefusal(await run(TXN, 'put "a b"c 1'), '"a b"c is not a valid JSON string');
  const { out } = await run([...TXN, "--json"], ' # first\rput "a \\" b" ""\r\n\nget "a \\" b"');
  expect(JSON.parse(out).results[1]).toMatchObject({ key: 'a " b', value: "" });
});

test("a huge name is neither searched for typos nor printed", async () => {
  expectRefusal(await run(TXN, `${"x".repeat(2 * MIB)} k`), /x \.\.\. x+"; known are put/);
  expectRefusal(await run(SERVE, `{"${"x".repeat(2 * MIB)}":1}`), "unknown setting");
  expect(nearest("x".repeat(50 * MIB), ["nodes", "myid"])).toBeUndefined();
});

test("a value in UTF-16 is stored byte for byte, with a warning", async () => {
  const store = ["--data-dir", join(scratch(), "store")];
  const bytes = Buffer.from("\ufeffa", "utf16le").swap16();
  expect((await run(["put", "k", "-", ...store], bytes)).err).toContain("standard input looks like UTF-16");
  expect(JSON.parse((await kvraft(["get", "k", "--json", ...store])).out).base64).toBe(bytes.toString("base64"));
});

test("an error of check names standard input, and a history that is too large is not called unreadable", async () => {
  expectRefusal(await run(["check", "-"], "["), /^kvraft: standard input: line 1/);
  const file = fileWith("", 1024 * MIB);
  expectRefusal(await kvraft(["check", file]), `${file}: it is larger than`);
});

test("a demo's script has limits on its size, lines and nesting", () => {
  const read = (text: string, size?: number) => () => readScript(fileWith(text, size));
  expect(read("", 5 * MIB)).toThrow("it is larger than 4 MiB");
  expect(read(`servers 3\n${"/* ".repeat(MIB)}`)).toThrow("line 2 has more than 1000 characters");
  expect(read(`// A lesson.\n{"happens":${nested(20_000)}}`)).toThrow("nested more than 100 levels deep");
});

test("an event has a limit on its length, and --initial nil is no string", async () => {
  expectRefusal(await run(CHECK, `{"value":"${"x".repeat(16 * MIB)}"}`), "line 1: it is longer than 16 MiB");
  const readOfNil = "0\t:invoke\t:read\n0\t:ok\t:read\tnil";
  expect(await run([...CHECK, "--initial", "nil"], readOfNil)).toMatchObject({ code: 0 });
});

test("hex that is not text is refused with the name of its input", async () => {
  expectRefusal(await run([...PUT, "-", "--hex"], Buffer.of(0xe9)), "standard input: it is not UTF-8 text");
});
