// Checks that a node outlives SIGHUP during its start, and the loss of the terminal or pipe to which it logs.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";

import { eventually, freePort, run } from "./processes.mjs";

export async function hangup(scratch, secret) {
  await Promise.all(
    [duringStart, closedPipe, closedTerminal].map(async (check) =>
      check(await nodeIn(join(scratch, check.name), secret)),
    ),
  );
}

async function nodeIn(dataDir, secret) {
  const [port, httpPort] = [await freePort(), await freePort()];
  const client = { KVRAFT_NODES: `1=127.0.0.1:${port}`, KVRAFT_SECRET: secret };
  const own = { KVRAFT_MYID: "1", KVRAFT_DATA_DIR: dataDir, KVRAFT_HTTP_PORT: `${httpPort}` };
  const get = (path) => fetch(`http://127.0.0.1:${httpPort}${path}`).catch(() => null);
  return {
    dataDir,
    env: { ...process.env, ...client, ...own },
    get,
    ready: () => eventually("the node is ready", async () => (await get("/readyz"))?.ok),
    /** Each command makes the node log a login. */
    async serves() {
      for (const value of ["1", "2"]) await run(["kvraft", "put", "k", value], client);
    },
  };
}

async function stop(child) {
  child.kill("SIGTERM");
  assert.deepEqual(await once(child, "exit"), [0, null]);
}

/** The signal arrives as soon as the command's first file has run, before any module of the node is loaded. */
async function duringStart(node) {
  const hangUp = `process.nextTick(() => process.kill(process.pid, "SIGHUP"));`;
  const preload = `${node.dataDir}.cjs`;
  writeFileSync(preload, hangUp);
  const child = spawn("kvraft", ["serve"], {
    env: { ...node.env, NODE_OPTIONS: `--require ${preload}` },
    stdio: "ignore",
  });
  process.on("exit", () => child.kill("SIGKILL"));
  await node.ready();
  await stop(child);
}

async function closedPipe(node) {
  const child = spawn("kvraft", ["serve"], { env: node.env });
  process.on("exit", () => child.kill("SIGKILL"));
  for (const pipe of [child.stdout, child.stderr]) pipe.destroy();
  await node.ready();
  await node.serves();
  await stop(child);
}

/** `script` gives the node a terminal. When `script` dies, the node gets SIGHUP, and each write fails with EIO. */
async function closedTerminal(node) {
  const exitFile = `${node.dataDir}.exit`;
  const command = `trap : HUP; kvraft serve; echo $? >${exitFile}`;
  const terminal = spawn("script", ["--quiet", "--command", command, "/dev/null"], {
    env: { ...node.env, SHELL: "/bin/sh" },
  });
  process.on("exit", () => terminal.kill("SIGKILL"));
  await node.ready();
  const { pid } = await (await node.get("/status")).json();
  process.on("exit", () => existsSync(exitFile) || process.kill(pid, "SIGKILL"));
  terminal.kill("SIGKILL");
  await once(terminal, "exit");
  process.kill(pid, "SIGHUP");
  await node.serves();
  process.kill(pid, "SIGTERM");
  await eventually("the node exits", () => existsSync(exitFile) && readFileSync(exitFile, "utf8") !== "");
  assert.equal(readFileSync(exitFile, "utf8"), "0\n");
}
