import { execFileSync } from "node:child_process";
import { fileURLToPath } from "node:url";

import { installPackage } from "../../../tools/launcher/index.js";

const root = fileURLToPath(new URL("../../../", import.meta.url));

/** Runs once before all tests, because those that spawn the program or write pages need `dist/`. */
export default function setup(): void {
  execFileSync(process.execPath, ["scripts/build.mjs"], { cwd: root, stdio: ["ignore", "ignore", "inherit"] });
  installPackage(root);
}
