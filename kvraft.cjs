#!/usr/bin/env node
// The command `kvraft`. In a clone of the repository it first compiles what has changed, so that `npx kvraft` works right
// after `npm ci`. The package has no sources, and nothing to compile.
const fs = require("node:fs");
const { dirname, join } = require("node:path");
const { pathToFileURL } = require("node:url");

/** Commands that scripts call again and again. They load nothing outside the bundle, which cached code could not do. */
const BRIEF = ["get", "put", "set", "append", "del", "delete", "rm", "cas", "list", "txn"];

const compiler = join(__dirname, "scripts/build.mjs");
if (fs.existsSync(compiler)) {
  const { spawnSync } = require("node:child_process");
  const { status } = spawnSync(process.execPath, [compiler], { stdio: ["ignore", "ignore", "inherit"] });
  if (status !== 0) process.exit(status ?? 1);
}
// Nodes run from separate modules, which take less memory than the bundle. Other commands start faster from the bundle.
const isForLong = ["cluster", "serve"].includes(process.argv[2]);
const program = join(__dirname, "dist/tools/cli", isForLong ? "main.js" : "kvraft.cjs");
// The program runs only if process.argv names it as the main script.
process.argv[1] = program;
if (isForLong) void import(pathToFileURL(program).href);
else if (BRIEF.includes(process.argv[2])) runCached(program);
else require(program);

/**
 * Runs a bundle with the bytecode that an earlier run left beside it, as Python does: compiling takes a third of a brief command's
 * time. If the folder is read-only, the bundle is compiled each time.
 */
function runCached(file) {
  const { createRequire } = require("node:module");
  const { Script } = require("node:vm");
  const cacheFile = `${file}.${process.version}-${process.arch}.cache`;
  const source = fs.readFileSync(file);
  // V8 compares only the length of the source, so the cache begins with a copy of it.
  const cache = attempt(() => fs.readFileSync(cacheFile));
  const cachedData = cache?.subarray(0, source.length).equals(source) ? cache.subarray(source.length) : undefined;
  const code = `(function (exports, require, __filename) {${source.toString().replace(/^#!.*/, "")}\n})`;
  const script = new Script(code, { filename: file, cachedData });
  // The cache is written at exit, so that it includes the functions that the command compiled lazily.
  const save = () => {
    fs.accessSync(dirname(file), fs.constants.W_OK);
    const partial = `${cacheFile}.${process.pid}`;
    try {
      // V8 does not validate the cache, so it is written atomically.
      fs.writeFileSync(partial, Buffer.concat([source, script.createCachedData()]), { flush: true });
      fs.renameSync(partial, cacheFile);
    } finally {
      fs.rmSync(partial, { force: true });
    }
  };
  if (cachedData === undefined || script.cachedDataRejected)
    process.once("exit", (status) => status === 0 && attempt(save));
  script.runInThisContext()({}, createRequire(file), file);
}

/** Returns undefined if the file operation fails, because a cache error must not fail the command. */
function attempt(work) {
  try {
    return work();
  } catch (error) {
    if (error.syscall === undefined) throw error;
    return undefined;
  }
}
