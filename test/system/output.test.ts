import { closeSync, openSync } from "node:fs";
import { Writable } from "node:stream";

import { expect, onTestFinished, test } from "vitest";

import { lossy, MAX_BACKLOG, nonBlocking } from "../../tools/cli/output.js";
import { needs, pretendPlatform } from "../harness/platform.js";

test("a stalled reader costs bounded memory, and learns how many lines it missed", () => {
  const read: string[] = [];
  const stream = new Writable({
    write(chunk: Buffer, _, done) {
      read.push(chunk.toString());
      done();
    },
  });
  const write = lossy(stream, (dropped) => `dropped ${dropped}\n`);
  stream.cork();
  for (let i = 0; i < 100_000; i++) write("x".repeat(1024));
  expect(stream.writableLength).toBe(MAX_BACKLOG + 1024);
  stream.uncork();
  write("next\n");
  write("last\n");
  expect(read.slice(1025)).toEqual([`dropped ${100_000 - 1025}\nnext\n`, "last\n"]);
});

test("on Windows a node writes to a pipe through the thread pool, and ignores its errors", async () => {
  needs("linux");
  const stream = Object.assign(new Writable(), { fd: openSync("/dev/full", "w") });
  onTestFinished(() => closeSync(stream.fd));
  expect(nonBlocking(stream)).toBe(stream);
  pretendPlatform("win32");
  const own = nonBlocking(stream);
  expect(await new Promise((resolve) => own.write("line", resolve))).toMatchObject({ code: "ENOSPC" });
});
