// Runs a program and the command line under Yarn Plug'n'Play, which loads the package from a read-only zip file.
// Arguments: Yarn's script, and a project in which Yarn has installed the package, with a copy of embedded.mjs.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";

import { startNode } from "kvraft/server";

const [script, folder] = process.argv.slice(2);
const yarn = async (...args) =>
  (await promisify(execFile)(process.execPath, [script, ...args], { cwd: folder })).stdout;

assert.ok(existsSync(join(folder, ".pnp.cjs")) && !existsSync(join(folder, "node_modules")));
process.stdout.write(await yarn("node", "embedded.mjs"));

const node = await startNode({ nodes: [{ id: 1, host: "127.0.0.1", port: 0 }], myid: 1, enableDataPersistence: false });
await node.clerk.put("greeting", "hello");
const flags = ["--nodes", `1=127.0.0.1:${node.address.port}`, "--timeout", "60000"];
assert.equal(await yarn("kvraft", "get", "greeting", ...flags), "hello");
await node.close();
// Unlike `get`, this command is loaded as ES modules.
assert.match(await yarn("kvraft", "serve", "--help"), /--data-dir/);
console.log("the command line works");
