// Runs the examples of docs/use/node.md as one program, twice on the same directory. Each `console.log` must print the
// comment that follows it.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { writeFileSync, readFileSync } from "node:fs";

const page = readFileSync("node_modules/kvraft/docs/use/node.md", "utf8");
const [basics, hotReloading] = page.split("## Hot reloading and build workers");
const codeOf = (text) => Array.from(text.matchAll(/^```js\n([^]*?)^```$/gm), ([, block]) => block).join("\n");

function outputOf(code) {
  writeFileSync("guide-program.mjs", code);
  return execFileSync(process.execPath, ["guide-program.mjs"], { encoding: "utf8" }).trimEnd().split("\n");
}

const expected = Array.from(codeOf(basics).matchAll(/console\.log\(.*\); \/\/ (.*)/g), ([, line]) => line);
assert.ok(expected.length >= 10);
for (let run = 0; run < 2; run++) assert.deepEqual(outputOf(codeOf(basics)), expected);
assert.deepEqual(outputOf(`${codeOf(hotReloading)}console.log(await (await getStore()).get("greeting"));`), [
  "goodbye",
]);
