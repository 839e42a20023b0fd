// @module-tag slow

import { execFile } from "node:child_process";
import { cpSync, readdirSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

import { expect, test } from "vitest";

import { scratch, TestNodes } from "../harness/process/nodes.js";

const ROOT = fileURLToPath(new URL("../../", import.meta.url));

/**
 * Copies the command as a package manager installs it, and starts a node for it. `preload` runs before each command.
 */
async function install(preload: string) {
  const project = scratch();
  symlinkSync(join(ROOT, "node_modules"), join(project, "node_modules"), "junction");
  const folder = join(project, "kvraft");
  for (const file of ["package.json", "kvraft.cjs", "dist/bundle/esm"]) {
    cpSync(join(ROOT, file), join(folder, file), { recursive: true });
  }
  writeFileSync(join(folder, "preload.cjs"), preload);
  const { addresses } = await TestNodes.start(1);
  const env = { ...process.env, KVRAFT_NODES: addresses.map(({ id, host, port }) => `${id}=${host}:${port}`).join() };
  const run = async (line: string): Promise<string> => {
    const args = ["-r", join(folder, "preload.cjs"), join(folder, "kvraft.cjs"), ...line.split(" ")];
    return (await promisify(execFile)(process.execPath, [...args, "--timeout", "60000"], { env })).stdout;
  };
  return { run, folder };
}

test("a short command turns on Node's compile cache", async () => {
  const { run } = await install('require("node:module").enableCompileCache = () => console.log("cached");');
  expect(await run("put k v")).toBe("cached\nok\n");
});

test("a command works on a Node without a compile cache, and writes nothing into the package", async () => {
  const { run, folder } = await install('delete require("node:module").enableCompileCache;');
  const files = readdirSync(folder, { recursive: true });
  await run("put k v");
  expect(await run("get k")).toBe("v");
  expect(readdirSync(folder, { recursive: true })).toEqual(files);
});

test.each(["status", "serve"])("%s says what to do if the package was installed without its build", async (command) => {
  const folder = join(scratch(), "node_modules/kvraft");
  for (const file of ["kvraft.cjs", "scripts/build.mjs"]) cpSync(join(ROOT, file), join(folder, file));
  await expect(promisify(execFile)(process.execPath, [join(folder, "kvraft.cjs"), command])).rejects.toMatchObject({
    code: 1,
    stderr: expect.stringMatching(/^kvraft: .* without its build.*npm pack.*\n$/),
  });
});
