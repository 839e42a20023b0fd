import { execFileSync } from "node:child_process";
import { fileURLToPath } from "node:url";

/** Runs once before all tests, because those that spawn the program or write pages need `dist/`. */
export default function setup(): void {
  const root = fileURLToPath(new URL("../../../", import.meta.url));
  execFileSync(process.execPath, ["scripts/build.mjs"], { cwd: root, stdio: ["ignore", "ignore", "pipe"] });
}
