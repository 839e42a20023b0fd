// @module-tag slow

import { spawnSync } from "node:child_process";
import { appendFileSync, cpSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";

import { expect, test } from "vitest";

import { ROOT } from "../harness/documents.js";
import { scratch } from "../harness/process/nodes.js";

test("an unchanged module is compiled again only after the build script has changed, as by a pull", () => {
  const cwd = scratch();
  for (const path of ["scripts", "package.json"]) cpSync(join(ROOT, path), join(cwd, path), { recursive: true });
  symlinkSync(join(ROOT, "node_modules"), join(cwd, "node_modules"), "junction");
  writeFileSync(join(cwd, "a.ts"), "export const a: number = 1;");
  const build = () =>
    spawnSync(process.execPath, ["scripts/build.mjs", "build", "a.ts"], { cwd, encoding: "utf8" }).stderr;

  expect([build(), build()]).toEqual(["compiling ...\n", ""]);
  appendFileSync(join(cwd, "scripts/build.mjs"), "\n");
  expect([build(), build()]).toEqual(["compiling ...\n", ""]);
});
