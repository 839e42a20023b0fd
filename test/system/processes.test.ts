import { spawnSync } from "node:child_process";

import { describe, expect, test } from "vitest";

import { needs } from "../harness/platform.js";
import { addresses, scratch } from "../harness/process/nodes.js";
import { PROGRAM, Program } from "../harness/process/processes.js";

describe("kvraft serve", () => {
  test("a second process on the same directory, and on the same port", async () => {
    const dataDir = scratch();
    const [one] = await addresses(1);
    const options = ["serve", "--nodes", `1=127.0.0.1:${one!.port}`, "--myid", "1", "--data-dir"];
    const first = new Program([...options, dataDir]);
    await first.event(({ type }) => type === "ready");
    const second = new Program([...options, dataDir]);
    expect(await second.event(() => true)).toMatchObject({ error: { code: "DIRECTORY_LOCKED" } });
    expect(await second.ended).toBe(5);
    const third = new Program([...options, scratch()]);
    expect(await third.event(() => true)).toMatchObject({ error: { code: "LISTEN_FAILED" } });
    expect(await third.ended).toBe(5);
    first.signal("SIGINT");
    expect(await first.ended).toBe(0);
  });
});

test("a closed output pipe is not an error", () => {
  needs("shell");
  const command = '"$0" "$1" sweep --replay 5 | head -n 1';
  const { stdout, stderr } = spawnSync("sh", ["-c", command, process.execPath, PROGRAM], { encoding: "utf8" });
  expect(stdout).toMatch(/^\d servers; .*\n$/);
  expect(stderr).toBe("");
});
