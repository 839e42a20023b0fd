// @module-tag slow
// Walks every command that reads a file or standard input with input that is too large. Each runs in a process with a
// heap of 256 MiB and a deadline, and must end with one short line and the exit code 2.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, openSync } from "node:fs";
import { text } from "node:stream/consumers";

import { expect, test } from "vitest";

import { setRunTimeout } from "../../../tools/timeout/index.js";
import { PROGRAM } from "../../harness/process/processes.js";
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

const NODE = ["--myid", "1", "--nodes", "1=127.0.0.1:0"];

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

/** The file is standard input too. The deadline does not count waits for a core. */
async function run(args: Arguments, file: string): Promise<{ code: number | null; err: string }> {
  const fd = openSync(file, "r");
  const command = ["--max-old-space-size=256", PROGRAM, ...filled(args, file)];
  const child = spawn(process.execPath, command, { stdio: [fd, "ignore", "pipe"] });
  closeSync(fd);
  const cancelTimeout = setRunTimeout(() => child.kill("SIGKILL"), 30_000, child.pid);
  const [err, [code]] = await Promise.all([text(child.stderr!), once(child, "close")]);
  cancelTimeout();
  return { code, err };
}

test.each(TOO_LARGE)("%j refuses 1 GiB", async (args, why) => {
  expectRefusal(await run(args, fileWith("", 1024 * MIB)), why);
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
test.each(Object.entries(hostile))("%s is refused", async (_, [args, contents, why]) => {
  expectRefusal(await run(args, fileWith(contents())), why);
});

test.each([
  ["sets", `${"#{".repeat(90)}1${"}".repeat(90)}`],
  ["keys of maps", `${"{".repeat(90)}1${" 1}".repeat(90)}`],
])("a history with nested %s is judged", async (_, value) => {
  expect(await run(CHECK, fileWith(event(value) + event(value).replace("invoke", "ok")))).toEqual({ code: 0, err: "" });
});
