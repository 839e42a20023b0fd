// @module-tag slow

import { execFileSync, spawnSync } from "node:child_process";
import {
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { expect, onTestFinished, test } from "vitest";

import { packPackage } from "../../../tools/labs/student/tarball.js";
import { ROOT } from "../../harness/documents.js";

// This test has no registry, so tar takes the place of npm. `.ci/run` does the same with a real `npm install`.
test("a project runs in another folder, from the copy of the package that it holds", () => {
  const folder = mkdtempSync(join(tmpdir(), "kvraft-hand-in-"));
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }));
  execFileSync(process.execPath, [join(ROOT, "kvraft.cjs"), "lab", "init", "student/my-raft"], { cwd: folder });
  const project = join(folder, "handed-in");
  cpSync(join(folder, "student/my-raft"), project, { recursive: true });
  rmSync(join(folder, "student"), { recursive: true });

  const read = (file: string) => readFileSync(join(project, file), "utf8");
  const origin: string = JSON.parse(read("package.json")).devDependencies.kvraft;
  expect(origin).toMatch(/^file:vendor\/kvraft-[\w.-]+\.tgz$/);
  expect(read("handouts/2A.md")).toContain("## Limits");
  expect(read(".npmrc")).toBe("omit-lockfile-registry-resolved=true\n");

  const tarball = origin.slice("file:".length);
  const installed = join(project, "node_modules/kvraft");
  execFileSync("tar", ["-xzf", tarball], { cwd: project });
  mkdirSync(join(project, "node_modules"));
  renameSync(join(project, "package"), installed);
  // The package's dependencies and the compiler are found one folder up.
  symlinkSync(join(ROOT, "node_modules"), join(folder, "node_modules"), "junction");
  const { status, stdout } = spawnSync(process.execPath, [join(installed, "kvraft.cjs"), "lab", "initial election"], {
    cwd: project,
    encoding: "utf8",
  });
  expect(stdout).toContain("expected one leader, got none");
  expect(stdout).toContain("See the whole run in a browser");
  expect(status).toBe(1);
  execFileSync("git", ["init", "--quiet"], { cwd: project });
  const ignored = ["ls-files", "--others", "--ignored", "--directory", "--exclude-per-directory=.gitignore"];
  expect(execFileSync("git", ignored, { cwd: project, encoding: "utf8" })).toBe("kvraft-lab/\nnode_modules/\n");
  expect(existsSync(join(installed, "dist/tools/labs/index.d.ts"))).toBe(true);
  expect(["examples/minimal", "dist/examples"].filter((path) => existsSync(join(installed, path)))).toEqual([]);
  const manual = readdirSync(join(installed, "docs"), { recursive: true, encoding: "utf8" })
    .filter((page) => page.endsWith(".md"))
    .map((page) => readFileSync(join(installed, "docs", page), "utf8"));
  const named = manual.join("").match(/(?<=node_modules\/kvraft\/)examples\/[\w./-]*\w/g)!;
  expect([...named, "examples/partition.ts"].filter((path) => !existsSync(join(installed, path)))).toEqual([]);
  const links = execFileSync(process.execPath, [join(ROOT, "test/package/smoke/links.mjs")], { cwd: project });
  expect(String(links)).toContain("links lead to a file");

  // An installed package can create projects too, and passes on all of its files.
  const unpacked = (bytes: Buffer) =>
    execFileSync("tar", ["-tzf", "-"], { input: bytes, encoding: "utf8" }).split("\n");
  expect(unpacked(packPackage(installed)).sort()).toEqual(unpacked(readFileSync(join(project, tarball))).sort());
});
