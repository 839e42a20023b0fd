import { execFileSync } from "node:child_process";
import { fileURLToPath } from "node:url";

/** Runs once before all tests: some start processes of the program, or write pages, which takes what `dist/` holds. */
export default function setup(): void {
  const root = fileURLToPath(new URL("../../", import.meta.url));
  execFileSync(process.execPath, ["scripts/build.mjs"], { cwd: root, stdio: ["ignore", "ignore", "pipe"] });
}
