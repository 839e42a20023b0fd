// Checks the shape of the installed package. The arguments are the paths of esbuild and of package-layout.mjs.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readdirSync, readFileSync, statSync } from "node:fs";
import { basename } from "node:path";
import { test } from "node:test";

import { openStore } from "kvraft/server";

const [esbuild, layout] = process.argv.slice(2);
const { PROGRAMS } = await import(layout);
const PACKAGE = "node_modules/kvraft";
const CHUNKS = `${PACKAGE}/dist/bundle/esm`;

const files = readdirSync(PACKAGE, { recursive: true, encoding: "utf8" })
  .map((name) => `${PACKAGE}/${name}`)
  .filter((path) => statSync(path).isFile());

const captures = (path, pattern) => Array.from(readFileSync(path, "utf8").matchAll(pattern), ([, text]) => text);
const modulesIn = (chunk) => captures(chunk, /^\/\/ (?:dist|node_modules)\/(\S+)$/gm);

/** Returns the modules that Node evaluates for an entry point. */
function loadedBy(entry) {
  const chunks = new Set([`${CHUNKS}/${entry}`]);
  for (const chunk of chunks) {
    for (const name of captures(chunk, /^import .*"\.\/(.+)";$/gm)) chunks.add(`${CHUNKS}/${name}`);
  }
  return [...chunks].flatMap(modulesIn);
}

function assertOnlyServer(modules) {
  assert.ok(modules.includes("server/node/node.js"));
  const strangers = modules.filter((module) => /^(tools|testing|sim|commander)\//.test(module));
  assert.deepEqual(strangers, []);
}

await test("the package has fewer than 1,200 files and 14 MB", (t) => {
  const bytes = files.reduce((sum, path) => sum + statSync(path).size, 0);
  t.diagnostic(`${files.length} files, ${bytes} bytes`);
  assert.ok(files.length < 1200);
  // The cap is there to catch a second copy of the code.
  assert.ok(bytes < 14_000_000);
});

await test("the chunks are the only ES code, and hold each module once", () => {
  const code = files.filter((path) => /\/dist\/.*\.m?js$/.test(path));
  const outside = code.filter((path) => !path.startsWith(CHUNKS));
  assert.deepEqual(outside, []);
  const modules = code.flatMap(modulesIn);
  assert.ok(modules.includes("raft/core/leader.js"));
  assert.deepEqual(modules, [...new Set(modules)]);
});

// The bundler may put a shared module into a program's chunk. Whatever needs that module then runs the program.
await test("each program is in its own ES chunk, which no chunk imports", () => {
  const chunks = files.filter((path) => /\/dist\/bundle\/.*\.c?js$/.test(path));
  const texts = chunks.map((path) => [path, readFileSync(path, "utf8")]);
  const matching = (pattern) => texts.filter(([, text]) => pattern.test(text)).map(([path]) => path);
  const importersOf = (chunk) => matching(new RegExp(`\\b(from|import|require)[ (]+["'\`][./\\w]*/${basename(chunk)}`));

  for (const chunk of chunks.filter((path) => /\/engine-/.test(path))) assert.notDeepEqual(importersOf(chunk), []);
  for (const [name, module] of Object.entries(PROGRAMS)) {
    const chunk = `${CHUNKS}/${name}.js`;
    assert.deepEqual(matching(new RegExp(`^// ${module.replace("./", "")}$`, "m")), [chunk]);
    assert.deepEqual(importersOf(chunk), [], `these chunks run the program ${name}`);
  }
});

await test("a stack trace has the names of the source", async (t) => {
  const kv = await openStore({});
  t.after(() => kv.close());
  await kv.put("k", "text");
  const stacks = await Promise.all([kv.put(5, "v"), kv.increment("k")].map((call) => call.catch(({ stack }) => stack)));
  assert.match(stacks.join(), /at .*#\w{3,} \(/);
  assert.doesNotMatch(stacks.join(), /at (async )?(\S*[#.])?[\w$]{1,2} \(.*\/dist\//);
});

await test("kvraft/server loads nothing of the command or the simulator", () => {
  assertOnlyServer(loadedBy("server.js"));
});

await test("a bundler finds nothing of them behind kvraft/server either", () => {
  const flags = ["--bundle", "--platform=node", "--format=esm", "--outfile=bundled.out", "--metafile=bundled.json"];
  execFileSync(esbuild, flags, { input: 'export * from "kvraft/server";' });
  const { inputs } = JSON.parse(readFileSync("bundled.json", "utf8"));
  const chunks = Object.keys(inputs).filter((path) => path.startsWith(CHUNKS));
  assertOnlyServer(chunks.flatMap(modulesIn));
});

await test("the import paths of the labs load no node and no TCP client", () => {
  for (const entry of ["index.js", "raft.js", "kvraft.js", "labrpc.js"]) {
    const strangers = loadedBy(entry).filter((module) => /^server\/(node|connect)\.js/.test(module));
    assert.deepEqual(strangers, [], entry);
  }
});

await test("the command loads no engine before it knows what to run", () => {
  const modules = loadedBy("main.js");
  assert.ok(modules.includes("tools/cli/summaries.js"));
  assert.ok(!modules.includes("raft/core/leader.js"));
});
