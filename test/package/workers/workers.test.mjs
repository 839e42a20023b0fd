import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import cluster from "node:cluster";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, writeFileSync } from "node:fs";
import { get } from "node:http";
import { createServer } from "node:net";
import { join, resolve } from "node:path";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";

import { openStore } from "kvraft/server";

const WORKERS = 4;

async function newSettings() {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address();
  await once(server.close(), "close");
  return { PORT: String(port), DATA_DIR: resolve(mkdtempSync("data-")) };
}

/** Each request has its own connection, so that the requests spread over the workers. */
async function request({ PORT }, path) {
  const [response] = await once(get(`http://127.0.0.1:${PORT}${path}`, { agent: false }), "response");
  return { status: response.statusCode, worker: response.headers.worker, body: await text(response) };
}

const workersIn = (replies) => new Set(replies.map(({ worker }) => worker)).size;

await test("four workers of node:cluster have one rate limit and one job", async (t) => {
  const settings = await newSettings();
  cluster.setupPrimary({ exec: "app.mjs" });
  const workers = Array.from({ length: WORKERS }, () => cluster.fork(settings));
  t.after(() => workers.forEach((worker) => worker.process.kill("SIGKILL")));
  await Promise.all(workers.map((worker) => once(worker, "listening")));
  const replies = await Promise.all(Array.from({ length: 40 }, () => request(settings, "/login")));
  assert.equal(workersIn(replies), WORKERS);
  assert.deepEqual(
    [200, 429].map((code) => replies.filter(({ status }) => status === code).length),
    [10, 30],
  );

  const kv = await openStore({ dataDir: settings.DATA_DIR, shared: true });
  const runs = async () => (await kv.list("runs/")).entries;
  for (const worker of workers) {
    for (const before = (await runs()).length; (await runs()).length < before + 2;) await sleep(100);
    worker.process.kill("SIGINT");
    await once(worker, "exit");
  }
  const found = (await runs()).map(({ key, value }) => [Number(key.slice("runs/".length)), value]);
  assert.deepEqual(
    found,
    found.map((_, i) => [found[0][0] + 200 * i, "1"]),
  );
});

await test("pm2 reload under load fails no request", async (t) => {
  const settings = await newSettings();
  const home = join(settings.DATA_DIR, "pm2");
  // With this file and these variables, pm2 does not look for a newer version of itself.
  mkdirSync(home);
  writeFileSync(join(home, "touch"), "0");
  const env = {
    ...process.env,
    ...settings,
    PM2_HOME: home,
    PM2_DISCRETE_MODE: "true",
    PM2_DISABLE_VERSION_CHECK: "true",
  };
  const pm2 = (...args) => promisify(execFile)(process.execPath, ["node_modules/pm2/bin/pm2", ...args], { env });
  t.after(() => pm2("kill"));
  await pm2("start", "app.mjs", "-i", String(WORKERS), "--listen-timeout", "60000", "--kill-timeout", "60000");
  for (const started = []; workersIn(started) < WORKERS; await sleep(50))
    await request(settings, "/login").then(
      (reply) => started.push(reply),
      () => {},
    );

  const replies = [];
  const reloaded = new AbortController();
  const load = async () => {
    while (!reloaded.signal.aborted || workersIn(replies) < 2 * WORKERS)
      replies.push(await request(settings, "/ticket"));
  };
  await Promise.all([...Array.from({ length: 8 }, load), pm2("reload", "app").finally(() => reloaded.abort())]);
  assert.deepEqual(
    replies.filter(({ status }) => status !== 200),
    [],
  );
  assert.deepEqual(
    replies.map(({ body }) => Number(body)).sort((a, b) => a - b),
    replies.map((_, i) => i + 1),
  );
  t.diagnostic(`${replies.length} requests`);
});
