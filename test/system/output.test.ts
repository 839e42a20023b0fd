import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { closeSync, openSync } from "node:fs";
import { join } from "node:path";
import { Writable } from "node:stream";

import { expect, onTestFinished, test } from "vitest";

import { connect } from "../../server/index.js";
import { lossy, MAX_BACKLOG, nonBlocking } from "../../tools/cli/output.js";
import { needs, pretendPlatform } from "../harness/platform.js";
import { addresses, scratch } from "../harness/process/nodes.js";
import { PROGRAM } from "../harness/process/processes.js";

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

test(
  "a node serves and stops cleanly with a full standard output and a closed standard error",
  { tags: "slow" },
  async () => {
    needs("linux");
    const nodes = await addresses(1);
    const full = openSync("/dev/full", "w");
    const flags = ["--nodes", `1=127.0.0.1:${nodes[0]?.port}`, "--myid", "1", "--data-dir", scratch()];
    const node = spawn(process.execPath, [PROGRAM, "serve", ...flags], { stdio: ["ignore", full, "pipe", "ipc"] });
    closeSync(full);
    onTestFinished(() => void node.kill("SIGKILL"));
    node.stderr?.destroy();
    const exit = once(node, "exit");
    await Promise.race([once(node, "message"), exit]);
    {
      await using client = connect({ nodes });
      await client.clerk.put("k", "v");
    }
    node.kill("SIGTERM");
    expect(await exit).toEqual([0, null]);
  },
);

test(
  "output that is cut short by a full disk exits with 6, and a failed standard error changes no exit code",
  { tags: "slow" },
  () => {
    needs("linux");
    const run = (script: string): object =>
      spawnSync("sh", ["-c", script, process.execPath, PROGRAM, join(scratch(), "out")], { encoding: "utf8" });
    expect(run('ulimit -f 1; "$0" "$1" get --help > "$2"')).toMatchObject({
      status: 6,
      stderr: "kvraft: standard output cannot be written (EFBIG) [OUTPUT_FAILED]\n",
    });
    expect(run('"$0" "$1" get 2> /dev/full')).toMatchObject({ status: 2 });
  },
);
