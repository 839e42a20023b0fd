// Usage: node real.mjs FOLDER, whose bin/ has Postgres and Redis.
// Runs the wallet example on real servers, and compares their answers with those of the fakes.
import { simulateStore } from "kvraft/testing";

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { chownSync, mkdtempSync } from "node:fs";
import { createServer } from "node:net";
import { join } from "node:path";
import { createInterface } from "node:readline";

import { startNode } from "kvraft/server";

import { startPostgres } from "./node_modules/kvraft/examples/fakes/postgres.mjs";
import { startRedis } from "./node_modules/kvraft/examples/fakes/redis.mjs";
import { checkWallet, visitAndDeposit } from "./node_modules/kvraft/examples/wallet/customers.mjs";

const WALLET = "node_modules/kvraft/examples/wallet";
const HOST = "127.0.0.1";
const NOBODY = 65534;
const CUSTOMERS = 10;

const [folder] = process.argv.slice(2);
const bin = (name) => join(folder, "bin", name);
const stops = [];

async function freePort() {
  const server = createServer().listen(0, HOST);
  await once(server, "listening");
  const { port } = server.address();
  await once(server.close(), "close");
  return port;
}

/** Resolves to the first line of output that contains `readyText`. */
function start(program, args, options, readyText) {
  const child = spawn(program, args, options);
  const exited = once(child, "exit");
  stops.unshift(() => child.kill("SIGINT") && exited);
  return new Promise((resolve, reject) => {
    exited.then(() => reject(new Error(`${program} has exited`)), reject);
    for (const stream of [child.stdout, child.stderr]) {
      createInterface(stream).on("line", (line) => (line.includes(readyText) ? resolve(line) : console.log(line)));
    }
  });
}

async function realPostgres() {
  const cwd = mkdtempSync(join(folder, "data-"));
  // Postgres refuses to run as root.
  const options = process.getuid() === 0 ? { cwd, uid: NOBODY, gid: NOBODY } : { cwd };
  if (options.uid) chownSync(cwd, NOBODY, NOBODY);
  execFileSync(bin("initdb"), ["-D", cwd, "-U", "postgres", "-A", "trust", "-E", "UTF8", "--no-sync"], options);
  const port = await freePort();
  await start(bin("postgres"), ["-D", cwd, "-F", "-h", HOST, "-p", port, "-k", ""], options, "ready to accept");
  return `postgres://postgres@${HOST}:${port}`;
}

async function realRedis() {
  const port = await freePort();
  await start(bin("redis-server"), ["--bind", HOST, "--port", port, "--save", ""], { cwd: folder }, "Ready to accept");
  return `redis://${HOST}:${port}`;
}

let fakeAnswers;
await simulateStore({ seeds: 2 }, async (cluster) => {
  await Promise.all([startPostgres(cluster), startRedis(cluster)]);
  const env = { DATABASE_URL: "postgres://app:secret@postgres/app", REDIS_URL: "redis://:secret@redis" };
  const probe = cluster.run("./probe.mjs", { env });
  assert.equal(await probe.exited(), 0);
  assert.equal(probe.output, (fakeAnswers ??= probe.output));
});

try {
  const env = { DATABASE_URL: await realPostgres(), REDIS_URL: await realRedis(), PORT: "0", HOST };
  assert.equal(fakeAnswers, execFileSync(process.execPath, ["probe.mjs"], { env, encoding: "utf8" }));
  console.log("the fakes answer as the real servers do");

  execFileSync(bin("psql"), ["-X", "-v", "ON_ERROR_STOP=1", "-f", `${WALLET}/schema.sql`, env.DATABASE_URL]);
  const port = await freePort();
  await startNode({ nodes: [{ id: 1, host: HOST, port }], myid: 1, enableDataPersistence: false });
  env.KVRAFT_NODES = `1=${HOST}:${port}`;
  const startWallet = () => start(process.execPath, [`${WALLET}/server.mjs`], { env }, "listening on port");
  const urls = [await startWallet(), await startWallet()].map((line) => `http://${HOST}:${line.split(" ").at(-1)}`);
  let turn = 0;
  const pickUrl = () => urls[turn++ % urls.length];
  // Each deposit is sent twice.
  await Promise.all(Array.from({ length: 2 * CUSTOMERS }, (_, i) => visitAndDeposit(pickUrl, i % CUSTOMERS)));
  await checkWallet(pickUrl, CUSTOMERS);
  console.log("the wallet works on real servers");
} finally {
  for (const stop of stops) await stop();
}
process.exit(0);
