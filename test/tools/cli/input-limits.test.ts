// Walks every command that reads a file or standard input with input that is too large or too deep. Each runs in a
// process with a small heap and a deadline, and must end with one short line and the exit code 2.

import { spawnSync } from "node:child_process";
import { closeSync, openSync, truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";

import { describe, expect, test } from "vitest";

import { nearest } from "../../../runtime/index.js";
import { kvraft } from "../../harness/process/command-line.js";
import { scratch } from "../../harness/process/nodes.js";
import { PROGRAM } from "../../harness/process/processes.js";

const MIB = 1 << 20;
const NODE = ["--myid", "1", "--nodes", "1=127.0.0.1:0"];

/** In these arguments, FILE stands for the input, PLANS for its folder, and DIR for a new directory. */
type Arguments = readonly string[];

function fileWith(contents: string | Uint8Array, size?: number): string {
  const file = join(scratch(), "input");
  writeFileSync(file, contents);
  if (size !== undefined) truncateSync(file, size);
  return file;
}

function filled(args: Arguments, file: string): string[] {
  const words: Record<string, string> = { FILE: file, PLANS: join(file, ".."), DIR: join(scratch(), "new") };
  return args.map((word) => words[word] ?? word);
}

function expectRefusal({ code, err }: { code: number | null; err: string }, why: string | RegExp): void {
  expect(err).toMatch(why);
  expect(err.trimEnd().split("\n")).toHaveLength(1);
  expect(err.length).toBeLessThan(600);
  expect(code).toBe(2);
}

const PUT = ["put", "k", "--data-dir", "DIR"];
const TXN = ["txn", "--data-dir", "DIR"];
const IMPORT = ["import", "FILE", "--data-dir", "DIR"];
const SERVE = ["serve", "--config", "FILE"];
const CHECK = ["check", "FILE"];

/** The commands that read JSON. */
const OF_JSON: readonly Arguments[] = [
  SERVE,
  ["get", "k", "--config", "FILE"],
  ["restore", "backup", "--config", "FILE"],
  ["play", "FILE", "--out", "DIR"],
  ["sweep", "--replay", "FILE"],
  ["sweep", "--shrink", "FILE"],
  ["sweep", "--plans", "PLANS"],
  ["lab", "grade", "PLANS", "--points", "FILE"],
];

const TOO_LARGE: readonly (readonly [Arguments, string])[] = [
  ...OF_JSON.map((args) => [args, "larger than 4 MiB"] as const),
  [["sweep", "--also", "FILE"], "larger than 4 MiB"],
  [["serve", ...NODE, "--tls-ca-file", "FILE", "--tls-cert-file", "FILE", "--tls-key-file", "FILE"], "than 4 MiB"],
  [["serve", ...NODE, "--secret-file", "FILE"], "larger than 511 MiB"],
  [[...PUT, "--file", "FILE"], "larger than 16 MiB; split the value"],
  [[...PUT, "-"], "larger than 16 MiB; split the value"],
  [[...PUT, "-", "--hex"], "larger than 64 MiB"],
  [["append", "k", "-", "--data-dir", "DIR"], "larger than 16 MiB"],
  [["cas", "k", "old", "-", "--data-dir", "DIR"], "larger than 16 MiB"],
  [TXN, "larger than 64 MiB"],
  [CHECK, "larger than 64 MiB; raise --max-old-space-size"],
  [["check", "-"], "larger than 64 MiB"],
  [IMPORT, "NUL character"],
  [["import", "--data-dir", "DIR"], "NUL character"],
  [["inspect", "FILE"], "NOT_A_BACKUP"],
  [["restore", "-", "--data-dir", "DIR"], "NOT_A_BACKUP"],
  [["cluster", "--from", "FILE", "--data-dir", "DIR"], "NOT_A_BACKUP"],
];

describe("in a process with a heap of 256 MiB", { tags: "slow" }, () => {
  /** The file is standard input too. */
  function run(args: Arguments, file: string): { code: number | null; err: string } {
    const fd = openSync(file, "r");
    const command = ["--max-old-space-size=256", PROGRAM, ...filled(args, file)];
    const { status, stderr } = spawnSync(process.execPath, command, { stdio: [fd, "pipe", "pipe"], timeout: 30_000 });
    closeSync(fd);
    return { code: status, err: stderr.toString() };
  }

  test.each(TOO_LARGE)("%j refuses 1 GiB", (args, why) => {
    expectRefusal(run(args, fileWith("", 1024 * MIB)), why);
  });

  const event = (value: string): string => `{:process 0, :type :invoke, :f :write, :value ${value}}\n`;
  const hostile: Record<string, readonly [Arguments, () => string, string]> = {
    "a line without end": [IMPORT, () => `{"key":"${"x".repeat(129 * MIB)}`, "line 1: it is larger than 128 MiB"],
    "a line of empty objects": [IMPORT, () => `{"entries":[${"{},".repeat(9_000_000)}{}]}`, "16,000,000 values"],
    "a value above the largest write": [IMPORT, () => `{"key":"k","value":"${"x".repeat(17 * MIB)}"}`, "ENCODE"],
    "millions of operations": [TXN, () => "get k\n".repeat(10 * MIB), "more than 10000 lines"],
    "millions of words": [TXN, () => `put ${"k ".repeat(30 * MIB)}`, "write put KEY TEXT"],
    "millions of escapes": [TXN, () => `put k "${"\\n".repeat(20 * MIB)}`, "is not a valid JSON string"],
    "a huge event": [CHECK, () => event(`[${"{} ".repeat(6 * MIB)}]`), "line 1: it is longer than 16 MiB"],
    "a huge line of a log": [CHECK, () => `0 :invoke :write ${"1".repeat(17 * MIB)}`, "longer than 16 MiB"],
    "a line of loggers' names": [CHECK, () => "jepsen.".repeat(2 * MIB), "line 1: not JSON"],
    "millions of comments": [CHECK, () => ";\n".repeat(5 * MIB), "the history is empty"],
    "more events than the heap holds": [CHECK, () => `{"a":[${"{},".repeat(500)}0]}`.repeat(40_000), "HEAP_TOO_SMALL"],
    "millions of mistakes": [SERVE, () => `{${", ".repeat(MIB)}`, "line 1, column 2"],
  };
  test.each(Object.entries(hostile))("%s is refused", (_, [args, contents, why]) => {
    expectRefusal(run(args, fileWith(contents())), why);
  });

  test.each([
    ["sets", `${"#{".repeat(90)}1${"}".repeat(90)}`],
    ["keys of maps", `${"{".repeat(90)}1${" 1}".repeat(90)}`],
  ])("a history with nested %s is judged", (_, value) => {
    expect(run(CHECK, fileWith(event(value) + event(value).replace("invoke", "ok")))).toEqual({ code: 0, err: "" });
  });
});

describe("in this process", () => {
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

  test.each(
    [...OF_JSON, ["sweep", "--also", "FILE"], [...PUT, "-", "--hex"], TXN, IMPORT, CHECK].map((args) => [args]),
  )("%j refuses Latin-1 with the cause", async (args) =>
    expectRefusal(await run(args, Buffer.from('{"é":1}', "latin1")), "it is not UTF-8 text; save it"),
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
});
