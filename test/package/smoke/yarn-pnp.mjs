// Installs the package with Yarn Plug'n'Play, which loads it from a read-only zip file, and runs a program and the command line.
// Yarn takes the dependencies from this folder's node_modules, so it needs no network.
// Arguments: Yarn's script, the package's tarball, and a new folder.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { cpSync, existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { promisify } from "node:util";

import { startNode } from "kvraft/server";

const [script, tarball, folder] = process.argv.slice(2);
mkdirSync(join(folder, "absent"), { recursive: true });
writeFileSync(join(folder, "absent/package.json"), "{}");

const resolutions = {};
function addDependenciesOf(name) {
  const { dependencies = {}, optionalDependencies = {} } = JSON.parse(
    readFileSync(`node_modules/${name}/package.json`),
  );
  for (const optional of Object.keys(optionalDependencies)) resolutions[optional] = "file:./absent";
  for (const needed of Object.keys(dependencies).filter((each) => !(each in resolutions))) {
    resolutions[needed] = `file:${resolve("node_modules", needed)}`;
    addDependenciesOf(needed);
  }
}
addDependenciesOf("kvraft");
writeFileSync(
  join(folder, "package.json"),
  JSON.stringify({ dependencies: { kvraft: `file:${tarball}` }, resolutions }),
);
writeFileSync(join(folder, "yarn.lock"), "");
cpSync("embedded.mjs", join(folder, "embedded.mjs"));

const env = {
  ...process.env,
  YARN_NODE_LINKER: "pnp",
  YARN_GLOBAL_FOLDER: join(folder, "global"),
  YARN_ENABLE_NETWORK: "false",
  YARN_ENABLE_TELEMETRY: "false",
  YARN_ENABLE_HARDENED_MODE: "false",
  YARN_ENABLE_IMMUTABLE_INSTALLS: "false",
};
const yarn = async (...args) =>
  (await promisify(execFile)(process.execPath, [script, ...args], { cwd: folder, env })).stdout;

await yarn("install");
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
