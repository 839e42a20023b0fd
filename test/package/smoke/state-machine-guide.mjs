// Follows docs/use/state-machines.md as printed: the test, three nodes, a client, a rolling upgrade that is held and
// rolled back, and one that switches to version 2. It also runs the client of the reference page.

import assert from "node:assert/strict";
import { execFileSync, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, writeFileSync } from "node:fs";

const page = ["use/state-machines.md", "reference/state-machine-clients.md"]
  .map((path) => readFileSync(`node_modules/kvraft/docs/${path}`, "utf8"))
  .join("\n");
const blocks = page.matchAll(/^```js\n\/\/ (\S+)\n([^]*?)^```$/gm);
const printed = Object.fromEntries(Array.from(blocks, ([, name, code]) => [name, code]));
assert.equal(Object.keys(printed).length, page.match(/^```js$/gm).length, "each program names its file");

process.chdir(mkdtempSync("ledger-"));
for (const [name, code] of Object.entries(printed)) writeFileSync(name, code);

const linesOf = (file) => execFileSync(process.execPath, [file], { encoding: "utf8" }).trimEnd().split("\n");

function edit(file, from, to) {
  const code = readFileSync(file, "utf8");
  assert.ok(code.includes(from), `${file} has ${from}`);
  writeFileSync(file, code.replace(from, to));
}

/** Submits one command with the page's client. */
function submit(type, cents) {
  const client = readFileSync("client.mjs", "utf8");
  const call = `console.log(await submit("${type}", ${cents}).catch((error) => error.code));\n`;
  writeFileSync("call.mjs", client.replace(/(^console\.log.*\n)+/m, call));
  return linesOf("call.mjs").join();
}

const nodes = new Map();
process.on("exit", () => nodes.forEach((node) => node.kill("SIGKILL")));

/** Starts or restarts a node, and returns what it prints. */
async function start(id) {
  if (nodes.get(id)?.kill()) await once(nodes.get(id), "exit");
  const node = spawn(process.execPath, ["server.mjs", String(id)], { stdio: ["ignore", "pipe", "inherit"] });
  nodes.set(id, node);
  return String(await once(node.stdout, "data")).trim();
}

linesOf("ledger.test.mjs");

edit("ledger.mjs", "[...this.#balances]", "Object.entries(this.#balances)");
const { stdout } = spawnSync(process.execPath, ["--test-reporter=spec", "ledger.test.mjs"], { encoding: "utf8" });
const [, failure] = /^```text\n([^]*?)^```$/m.exec(page);
for (const line of failure.split("\n")) assert.ok(stdout.includes(line.trim()), `${line} is not in:\n${stdout}`);
writeFileSync("ledger.mjs", printed["ledger.mjs"]);

assert.deepEqual(await Promise.all([1, 2, 3].map(start)), ["Ada has 0", "Ada has 0", "Ada has 0"]);
for (const file of ["client.mjs", "fixed-client.mjs"]) {
  const expected = Array.from(printed[file].matchAll(/^console\.log\(.*\); \/\/ (.*)/gm), ([, line]) => line);
  assert.deepEqual(linesOf(file), expected);
}

for (const file of ["ledger.test.mjs", "server.mjs"]) edit(file, "./ledger.mjs", "./ledger-2.mjs");
edit("client.mjs", "const client", 'import { Ledger } from "./ledger-2.mjs";\nconst client');
edit("client.mjs", 'rsm("ledger")', 'rsm("ledger", { gate: new Ledger() })');
linesOf("ledger.test.mjs");

edit("server.mjs", "isOpen: true", "isOpen: true, maxRules: 1");
for (const id of [1, 2, 3]) assert.equal(await start(id), "Ada has 100");
assert.equal(submit("close", 0), "VERSION_TOO_LOW");
writeFileSync("server.mjs", printed["server.mjs"]);
for (const id of [1, 2, 3]) assert.equal(await start(id), "Ada has 100");

edit("server.mjs", "./ledger.mjs", "./ledger-2.mjs");
assert.equal(await start(1), "Ada has 100");
assert.equal(submit("close", 0), "VERSION_TOO_LOW");
assert.equal(submit("withdraw", 10), "{ balance: 90 }");
assert.equal(await start(2), "Ada has 90");
assert.equal(await start(3), "Ada has 90");

let closed;
do closed = submit("close", 0);
while (closed === "VERSION_TOO_LOW");
assert.equal(closed, "{ balance: 0 }");
assert.equal(submit("deposit", 50), "{ balance: 50 }");
assert.equal(submit("withdraw", 10), "{ balance: 39 }");
assert.equal(await start(1), "Ada has 39");
process.exit(0);
