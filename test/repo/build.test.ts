// @module-tag slow

import { spawnSync } from "node:child_process";
import {
  appendFileSync,
  cpSync,
  existsSync,
  readdirSync,
  readFileSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from "node:fs";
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

test("--only leaves the other bundles to a later build, which sees what has been compiled since", () => {
  const cwd = scratch();
  const sources = readdirSync(ROOT).filter(
    (name) => !/^(\..*|node_modules|build|dist|docs|test|kvraft-.*)$/.test(name),
  );
  for (const name of sources) cpSync(join(ROOT, name), join(cwd, name), { recursive: true });
  symlinkSync(join(ROOT, "node_modules"), join(cwd, "node_modules"), "junction");
  const build = (...names: string[]) =>
    spawnSync(process.execPath, ["scripts/build.mjs", "--only", ...names], { cwd, encoding: "utf8" }).stderr;
  const has = (path: string): boolean => existsSync(join(cwd, "dist", path));

  expect([build("dashboard", "esm"), build("dashboard", "esm")]).toEqual(["compiling ...\n", ""]);
  expect(["bundle/esm/raft.js", "bundle/cjs", "tools/visualizer/page.html"].map(has)).toEqual([true, false, false]);

  // A restored backup has an old modification time.
  appendFileSync(join(cwd, "raft/index.ts"), "export const restored = 1;");
  utimesSync(join(cwd, "raft/index.ts"), 1, 1);
  build("dashboard");
  build("dashboard", "esm");
  expect(readFileSync(join(cwd, "dist/bundle/esm/raft.js"), "utf8")).toContain("restored");
});
