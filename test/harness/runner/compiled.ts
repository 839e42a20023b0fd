import { execFileSync } from "node:child_process";
import { existsSync } from "node:fs";
import { fileURLToPath } from "node:url";

import { installPackage } from "../../../tools/launcher/index.js";

const root = fileURLToPath(new URL("../../../", import.meta.url));

/** Runs once before all tests, because those that spawn the program or write pages need `dist/`. */
export default function setup(): void {
  build();
  installPackage(root);
}

/** A lab runs without the setup, and needs a build only for the page of a failure. Any earlier build will do. */
export function ensurePageIsBuilt(): void {
  if (!existsSync(`${root}dist/tools/visualizer/page.html`)) build("--only", "visualizer");
}

function build(...args: string[]): void {
  execFileSync(process.execPath, ["scripts/build.mjs", ...args], { cwd: root, stdio: ["ignore", "ignore", "inherit"] });
}
