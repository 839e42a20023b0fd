#!/usr/bin/env node
// The command `kvraft`. In a clone of the repository it first compiles what has changed, so that `npx kvraft` works
// right after `npm ci`. The package has no sources, and nothing to compile. SIGHUP must not end a node that is still
// loading its modules. It has nothing to reload until then.
if (process.argv[2] === "serve") process.on("SIGHUP", () => {});

const fs = require("node:fs");
const { basename, dirname, join } = require("node:path");
const { pathToFileURL } = require("node:url");

const compiler = join(__dirname, "scripts/build.mjs");
// Bun installs a git URL with its sources, but without the tools that compile them.
const isInstalled = basename(dirname(__dirname)) === "node_modules";
if (!isInstalled && fs.existsSync(compiler)) {
  const { spawnSync } = require("node:child_process");
  // This process holds the inspector's port.
  const env = {
    ...process.env,
    NODE_OPTIONS: process.env.NODE_OPTIONS?.replace(/--inspect(-brk|-wait)?(=\S*)?(?!\S)/g, ""),
  };
  const { status } = spawnSync(process.execPath, [compiler], { env, stdio: ["ignore", "ignore", "inherit"] });
  if (status !== 0) process.exit(status ?? 1);
}
const program = join(__dirname, "dist/bundle/esm/main.js");
if (!fs.existsSync(program)) {
  console.error(
    `kvraft: ${__dirname} was installed without its build, because the package manager ran no scripts; ` +
      'run "npm ci && npm pack" in a clone of kvraft, and install that tarball (see kvraft/docs/use/install.md)',
  );
  process.exit(1);
}
// The program runs only if process.argv names it as the main script.
process.argv[1] = program;
// Compiling takes a third of a short command's time. Node has this cache from 22.8 on; it validates it and ignores its
// errors. A node starts rarely, and would only hold the cache in its memory.
if (!["cluster", "serve"].includes(process.argv[2])) require("node:module").enableCompileCache?.();
void import(pathToFileURL(program).href);
