import { spawnSync } from "node:child_process";

import { expect, test } from "vitest";

import { needs } from "../harness/platform.js";
import { PROGRAM } from "../harness/process/processes.js";

test("a closed output pipe is not an error", () => {
  needs("shell");
  const command = '"$0" "$1" sweep --replay 5 | head -n 1';
  const { stdout, stderr } = spawnSync("sh", ["-c", command, process.execPath, PROGRAM], { encoding: "utf8" });
  expect(stdout).toMatch(/^\d servers; .*\n$/);
  expect(stderr).toBe("");
});
