import { execFile } from "node:child_process";
import { cpSync, mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

import { expect, test } from "vitest";

import { scratch, TestNodes } from "../harness/nodes.js";

const ROOT = fileURLToPath(new URL("../../", import.meta.url));

/** Copies the command as a package manager installs it, and starts a node for it. */
async function install() {
  const folder = scratch();
  for (const file of ["package.json", "kvraft.cjs", "dist/tools/cli/kvraft.cjs"])
    cpSync(join(ROOT, file), join(folder, file));
  const { addresses } = await TestNodes.start(1);
  const env = { ...process.env, KVRAFT_NODES: addresses.map(({ id, host, port }) => `${id}=${host}:${port}`).join() };
  const run = async (line: string, ...rest: string[]): Promise<string> => {
    const args = [join(folder, "kvraft.cjs"), ...line.split(" "), ...rest];
    return (await promisify(execFile)(process.execPath, args, { env })).stdout;
  };
  const bundle = join(folder, "dist/tools/cli/kvraft.cjs");
  return { run, folder, bundle, cache: `${bundle}.${process.version}-${process.arch}.cache` };
}

test("every short-lived command runs from the bytecode that the first one cached", async () => {
  const { run, cache } = await install();
  await run("put k a");
  const { ino } = statSync(cache);
  for (const line of [
    "set k b",
    "append k c",
    "cas k bc d",
    "put 1 x",
    "put 2 x",
    "put 3 x",
    "del 1",
    "delete 2",
    "rm 3",
  ]) {
    await run(line);
  }
  await run("txn", "append k e");
  expect([await run("get k"), await run("list")]).toEqual(["de", "k\tde\n"]);
  expect(statSync(cache).ino).toBe(ino);
});

test("the bytecode of another version is not used, even if the source has the same length", async () => {
  const { run, bundle } = await install();
  expect(await run("get --help")).toContain("Usage:");
  writeFileSync(bundle, readFileSync(bundle, "utf8").replaceAll("Usage:", "Usual:"));
  expect(await run("get --help")).toContain("Usual:");
});

test("a command works if its bytecode can be neither read nor saved", async () => {
  const { run, folder, cache } = await install();
  mkdirSync(cache);
  await run("put k v");
  expect(await run("get k")).toBe("v");
  expect(readdirSync(join(folder, "dist/tools/cli"))).toHaveLength(2);
});
