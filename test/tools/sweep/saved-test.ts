import { spawnSync } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { onTestFinished } from "vitest";

import { installedDirectory } from "../../../tools/launcher/index.js";
import { ROOT } from "../../harness/documents.js";

/** Runs a generated test inside this clone, or in a project that has only the package's files. */
export function runSavedTest(text: string, place: "clone" | "project", runner: "vitest" | "node") {
  const cwd = mkdtempSync(join(place === "clone" ? join(ROOT, "build") : tmpdir(), "kvraft-saved-"));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  if (place === "project") {
    mkdirSync(join(cwd, "node_modules"));
    symlinkSync(installedDirectory(ROOT), join(cwd, "node_modules/kvraft"), "junction");
  }
  // Node 20 does not load .ts files.
  const file = runner === "node" ? "saved.test.mjs" : "saved.test.ts";
  writeFileSync(join(cwd, file), text);
  writeFileSync(join(cwd, "vitest.config.mjs"), "export default {};");
  const args = runner === "node" ? ["--test"] : [join(ROOT, "node_modules/vitest/vitest.mjs"), "run"];
  const env = { ...process.env, VITEST: undefined, NO_COLOR: "1" };
  const { status, stdout, stderr } = spawnSync(process.execPath, [...args, file], { cwd, env, encoding: "utf8" });
  return { status, output: stdout + stderr };
}
