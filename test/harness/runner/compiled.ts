import { execFileSync } from "node:child_process";
import { statSync } from "node:fs";
import { fileURLToPath } from "node:url";

import { bundledNodeIn, bundleNode, CURRENT_BUNDLE } from "../process/bundled-node.js";

const root = fileURLToPath(new URL("../../../", import.meta.url));
const timeOf = (file: string): number => statSync(file, { throwIfNoEntry: false })?.mtimeMs ?? 0;

/** Runs once before all tests, because those that spawn the program or write pages need `dist/`. */
export default async function setup(): Promise<void> {
  execFileSync(process.execPath, ["scripts/build.mjs"], { cwd: root, stdio: ["ignore", "ignore", "inherit"] });
  // The build renews this file whenever a source of the command has changed.
  const isStale = timeOf(`${root}dist/tools/cli/kvraft.cjs`) > timeOf(bundledNodeIn(CURRENT_BUNDLE));
  if (isStale) await bundleNode(`${root}dist/tools/cli/main.js`, CURRENT_BUNDLE);
}
