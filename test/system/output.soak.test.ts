import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { closeSync, openSync } from "node:fs";
import { join } from "node:path";

import { expect, onTestFinished, test } from "vitest";

import { connect } from "../../server/index.js";
import { needs } from "../harness/platform.js";
import { addresses, scratch } from "../harness/process/nodes.js";
import { PROGRAM } from "../harness/process/processes.js";

test("a node serves and stops cleanly with a full standard output and a closed standard error", async () => {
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
});

test("output that is cut short by a full disk exits with 6, and a failed standard error changes no exit code", () => {
  needs("linux");
  const run = (script: string): object =>
    spawnSync("sh", ["-c", script, process.execPath, PROGRAM, join(scratch(), "out")], { encoding: "utf8" });
  expect(run('ulimit -f 1; "$0" "$1" get --help > "$2"')).toMatchObject({
    status: 6,
    stderr: "kvraft: standard output cannot be written (EFBIG) [OUTPUT_FAILED]\n",
  });
  expect(run('"$0" "$1" get 2> /dev/full')).toMatchObject({ status: 2 });
});
