import { execFileSync } from "node:child_process";
import { join, relative } from "node:path";

import { expect, test } from "vitest";

import { ROOT } from "../harness/documents.js";
import { readFiles } from "./tidy/tree.js";

/** Asks vitest which files a command line would run. */
function filesOf(args: string[], fullSoak = ""): string[] {
  const vitest = join(ROOT, "node_modules/vitest/vitest.mjs");
  const options = { cwd: ROOT, encoding: "utf8", env: { ...process.env, FULL_SOAK: fullSoak } } as const;
  const listed = JSON.parse(
    execFileSync(process.execPath, [vitest, "list", "--filesOnly", "--json", ...args], options),
  );
  return listed.map(({ file }) => relative(ROOT, file).replaceAll("\\", "/")).toSorted();
}

test("every file that declares tests is in exactly one of the tiers that CI runs", () => {
  const declaring = Object.keys(readFiles(ROOT)).filter((path) => /\.(test|browser|judge|release)\.ts$/.test(path));
  const modes = ["test", "slow", "soak-simulated", "soak-tools", "soak-real", "browser", "releases", "etcd"];
  const tiers = modes.map((mode) => filesOf([`--mode=${mode}`]));
  expect(tiers.flat().toSorted()).toEqual(declaring.toSorted());
  expect(filesOf([], "1")).toEqual(tiers.slice(0, 5).flat().toSorted());
});
