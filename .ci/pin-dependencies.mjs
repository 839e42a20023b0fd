// Usage: node pin-dependencies.mjs FOLDER [MANAGER]
// Makes the project in FOLDER install kvraft's dependencies in the versions of package-lock.json. A package manager
// ignores the lock file of a package that it installs, and would take the newest versions of the day.
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";

const [folder, manager] = process.argv.slice(2);
const readJson = (path) => JSON.parse(readFileSync(path, "utf8"));

// A pin applies to the whole project, so a package that the project locks itself keeps that version.
const bunLock = existsSync(join(folder, "bun.lock")) ? readFileSync(join(folder, "bun.lock"), "utf8") : "";

const pins = Object.entries(readJson(new URL("../package-lock.json", import.meta.url)).packages)
  .filter(([path, { dev }]) => path !== "" && !dev)
  .map(([path, { version }]) => [path.replace("node_modules/", ""), version])
  .filter(([name]) => !bunLock.includes(`["${name}@`));

if (manager === "pnpm") {
  const lines = pins.map(([name, version]) => `  "${name}": ${version}\n`);
  writeFileSync(join(folder, "pnpm-workspace.yaml"), `overrides:\n${lines.join("")}`);
} else {
  const file = join(folder, "package.json");
  const manifest = existsSync(file) ? readJson(file) : { private: true };
  manifest[manager === "yarn" ? "resolutions" : "overrides"] = Object.fromEntries(pins);
  writeFileSync(file, JSON.stringify(manifest));
}
