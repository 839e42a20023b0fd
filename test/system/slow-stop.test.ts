// @module-tag slow

import { expect, test } from "vitest";

import { needs } from "../harness/platform.js";
import { TestNodes } from "../harness/process/nodes.js";
import { Program } from "../harness/process/processes.js";

/** After SIGTERM, no file can be closed for 2.5 s. */
const SLOW_DISK = `
  import fs from "node:fs";
  import { syncBuiltinESMExports } from "node:module";
  import { setTimeout } from "node:timers/promises";
  const { close } = fs;
  let stall = Promise.resolve();
  process.on("SIGTERM", () => (stall = setTimeout(2500)));
  fs.close = (...args) => void stall.then(() => close(...args));
  syncBuiltinESMExports();
`;

test("a node that is stopped waits for a slow disk within its closeTimeout, and exits with 0", async () => {
  needs("linux");
  const { addresses, dataDir } = await TestNodes.prepare(1);
  const flags = ["--myid", "1", "--nodes", `1=${addresses[0].host}:${addresses[0].port}`, "--data-dir", dataDir];
  const program = new Program(["serve", ...flags], {
    nodeFlags: ["--import", `data:text/javascript,${encodeURIComponent(SLOW_DISK)}`],
  });
  await program.event(({ type }) => type === "ready");
  program.signal("SIGTERM");
  expect(await program.ended, program.errors).toBe(0);
});
