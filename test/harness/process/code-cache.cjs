// Usage: node code-cache.cjs CHUNK...
// Writes V8's code cache for the chunks of a CommonJS bundle, which `load` then runs. Node's own compile cache holds only the
// top level of each module, so every process would still compile each function at its first call.
const { existsSync, readFileSync, renameSync, writeFileSync } = require("node:fs");
const { dirname, join } = require("node:path");
const { Script } = require("node:vm");

const cacheOf = (chunk) => `${chunk}.${process.version}.cache`;
const modules = new Map();

/** If V8 rejects the cache, as it does under other flags, it compiles the source. */
function compile(chunk, cachedData) {
  const source = readFileSync(chunk, "utf8").replace(/^#!.*/, "");
  return new Script(`(function (exports, require, module) {${source}\n})`, { filename: chunk, cachedData });
}

/** Runs a chunk once, and returns its exports. */
function load(chunk) {
  if (!modules.has(chunk)) {
    const module = { exports: {} };
    modules.set(chunk, module);
    const requireIn = (name) => (name.startsWith("./") ? load(join(dirname(chunk), name)) : require(name));
    const cachedData = existsSync(cacheOf(chunk)) ? readFileSync(cacheOf(chunk)) : undefined;
    compile(chunk, cachedData).runInThisContext()(module.exports, requireIn, module);
  }
  return modules.get(chunk).exports;
}

function writeCaches(chunks) {
  const { setFlagsFromString } = require("node:v8");
  setFlagsFromString("--no-lazy");
  const scripts = chunks.map((chunk) => compile(chunk));
  // A cache records the flags, which must be those of the process that loads it.
  setFlagsFromString("--lazy");
  for (const [i, chunk] of chunks.entries()) {
    const temporary = `${chunk}.${process.pid}.tmp`;
    writeFileSync(temporary, scripts[i].createCachedData());
    renameSync(temporary, cacheOf(chunk));
  }
}

module.exports = { load };
if (require.main === module) writeCaches(process.argv.slice(2));
