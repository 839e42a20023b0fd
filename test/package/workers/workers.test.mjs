import assert from "node:assert/strict";
import { execFile, fork } from "node:child_process";
import cluster from "node:cluster";
import { once } from "node:events";
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { Agent, get, request as send } from "node:http";
import { createConnection, createServer } from "node:net";
import { getPriority, setPriority } from "node:os";
import { join, resolve } from "node:path";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";

import { connect, openStore, startNode } from "kvraft/server";

const WORKERS = 4;
const PAGE = readFileSync("node_modules/kvraft/docs/use/services.md", "utf8");

function blockUnder(heading, language = "js") {
  const section = PAGE.split(/^## /m).find((each) => each.startsWith(`${heading}\n`));
  return section.split(`\`\`\`${language}\n`)[1].split("```")[0];
}

const recipes = blockUnder("Shut down gracefully") + blockUnder("Reload without downtime");
writeFileSync("server.mjs", readFileSync("app.mjs", "utf8") + recipes);

async function newSettings(parent = ".") {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address();
  await once(server.close(), "close");
  return { PORT: String(port), DATA_DIR: resolve(mkdtempSync(join(parent, "kvraft-data-"))) };
}

/** Without an agent, each request has its own connection, so that the requests spread over the workers. */
async function request({ PORT }, path, agent = false) {
  const [response] = await once(get(`http://127.0.0.1:${PORT}${path}`, { agent }), "response");
  return { status: response.statusCode, worker: response.headers.worker, body: await text(response) };
}

const workersIn = (replies) => new Set(replies.map(({ worker }) => worker)).size;

await test("four workers of node:cluster have one rate limit and one job", async (t) => {
  const settings = await newSettings();
  cluster.setupPrimary({ exec: "server.mjs" });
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

/** Sets the nice value of this process until the test ends, and starts pm2's daemon with it. This needs root. */
async function prioritize(t, pm2, home, priority) {
  const before = getPriority();
  setPriority(priority);
  t.after(() => setPriority(before));
  await pm2("ping");
  // The daemon begins a session. If Linux groups processes by session, a nice value counts only within that group.
  const group = `/proc/${readFileSync(join(home, "pm2.pid"), "utf8")}/autogroup`;
  if (existsSync(group)) writeFileSync(group, String(priority));
}

/** Checks that a reload of all workers, including the store's owner, fails no request. Returns the log of pm2. */
async function reloadUnderLoad(t, { flags = [], priority, parent }) {
  const settings = await newSettings(parent);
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
  t.after(async () => {
    await pm2("kill");
    rmSync(settings.DATA_DIR, { recursive: true, force: true, maxRetries: 5 });
  });
  const [start, reload] = blockUnder("Reload without downtime", "bash")
    .split("\n")
    .map((line) => line.split(" ").slice(1));
  if (priority !== undefined) await prioritize(t, pm2, home, priority);
  await pm2(...start, ...flags);
  for (const started = []; workersIn(started) < WORKERS; await sleep(50)) {
    await request(settings, "/login").then(
      (reply) => started.push(reply),
      () => {},
    );
  }
  // These connections stay open and idle, as those of a browser do.
  const idle = new Agent({ keepAlive: true });
  await Promise.all(Array.from({ length: 2 * WORKERS }, () => request(settings, "/login", idle)));

  const replies = [];
  const reloaded = new AbortController();
  const load = async (agent) => {
    while (!reloaded.signal.aborted || workersIn(replies) < 2 * WORKERS) {
      replies.push(await request(settings, "/ticket", agent));
    }
  };
  const agents = Array.from({ length: 8 }, (_, i) => new Agent({ keepAlive: i < 6 }));
  await Promise.all([...agents.map(load), pm2(...reload).finally(() => reloaded.abort())]);
  assert.deepEqual(
    replies.filter(({ status }) => status !== 200),
    [],
  );
  assert.deepEqual(
    replies.map(({ body }) => Number(body)).sort((a, b) => a - b),
    replies.map((_, i) => i + 1),
  );
  t.diagnostic(`${replies.length} requests`);
  return readFileSync(join(home, "pm2.log"), "utf8");
}

await test("pm2 reload fails no request with its default timeouts", async (t) => {
  // A start and a takeover each need less than half a second of CPU time, but the other stages of CI can stretch that
  // beyond pm2's timeouts. So these processes go first. No priority shortens a sync, so the files are in memory.
  await reloadUnderLoad(t, { priority: -10, parent: "/dev/shm" });
});

await test("pm2 reload with the longer timeouts fails no request on a busy machine, and kills no worker", async (t) => {
  const flags = /`(--listen-timeout .*?)`/.exec(PAGE)[1].split(" ");
  assert.doesNotMatch(await reloadUnderLoad(t, { flags }), /SIGKILL/);
});

await test("a shutdown finishes running requests, and keep-alive clients do not prevent it", async (t) => {
  const settings = await newSettings();
  const worker = fork("server.mjs", { env: { ...process.env, ...settings } });
  t.after(() => worker.kill("SIGKILL"));
  const exited = once(worker, "exit");
  const isServed = (agent) => request(settings, "/ticket", agent).then(Boolean, () => false);
  const [idle, busy] = [1, 2].map(() => new Agent({ keepAlive: true }));
  while (!(await isServed(idle))) await sleep(50);
  const url = `http://127.0.0.1:${settings.PORT}/upload`;
  const upload = send(url, { method: "POST" });
  upload.write("the first part");
  const [response] = await once(upload, "response");
  const agent = new Agent({ keepAlive: true });
  const unanswered = send(url, { method: "POST", agent, headers: { Expect: "100-continue" } });
  await once(unanswered, "continue");
  assert.ok(await isServed(busy));

  worker.kill("SIGTERM");
  while (await isServed(busy)) await sleep(10);
  upload.end();
  assert.equal(await text(response), "1");
  // Without this header, the client may send its next request just as the server closes the connection.
  const [last] = await once(unanswered.end(), "response");
  assert.deepEqual([last.headers.connection, await text(last)], ["close", "2"]);
  assert.deepEqual(await exited, [0, null]);
});

// Node 20 does not count a connection as idle until it has served a request.
for (const execPath of new Set([process.env.TEST_OLDEST_NODE || process.execPath, process.execPath])) {
  await test(`a shutdown ends a silent connection, but not a request on its way, on ${execPath}`, async (t) => {
    const settings = await newSettings();
    const worker = fork("server.mjs", { execPath, env: { ...process.env, ...settings } });
    t.after(() => worker.kill("SIGKILL"));
    const exited = once(worker, "exit");
    const isServed = () => request(settings, "/ticket").then(Boolean, () => false);
    while (!(await isServed())) await sleep(50);
    const [silent, slow] = [1, 2].map(() => createConnection(Number(settings.PORT), "127.0.0.1"));
    await Promise.all([once(silent, "connect"), once(slow, "connect")]);
    const reply = text(slow);
    slow.write("GET /ticket HTTP/1.1\r\n");
    // The server accepts connections in order, so it has both of them after this request.
    assert.ok(await isServed());

    worker.kill("SIGTERM");
    // Node's own timeout for headers would end the connection after 60 s or more.
    await once(silent.resume(), "close", { signal: AbortSignal.timeout(30_000) });
    slow.write("Host: localhost\r\n\r\n");
    assert.match(await reply, /^HTTP\/1.1 200 .*Connection: close/s);
    assert.deepEqual(await exited, [0, null]);
  });
}

await test("live settings arrive from a cluster that starts late", async (t) => {
  const { PORT, DATA_DIR } = await newSettings();
  const address = `127.0.0.1:${PORT}`;
  process.env.KVRAFT_NODES = address;
  writeFileSync("settings.mjs", `${blockUnder("Live settings")}export { client, kv, settings };`);
  const service = await import("./settings.mjs");
  t.after(() => service.client.close());

  // The cluster stays away for longer than the default connectTimeoutMs, and than the recipe's timeoutMs.
  const impatient = connect(address);
  t.after(() => impatient.close());
  await Promise.all([
    assert.rejects(impatient.clerk.get("k"), { code: "UNAVAILABLE", message: /connectTimeoutMs: Infinity/ }),
    assert.rejects(service.kv.get("k"), { code: "TIMEOUT" }),
  ]);
  const nodes = [{ id: 1, host: "127.0.0.1", port: Number(PORT) }];
  const node = await startNode({ nodes, myid: 1, dataDir: DATA_DIR });
  t.after(() => node.close());
  for (const value of ["on", "off"]) {
    await service.kv.put("settings/checkout", value, { timeoutMs: 60_000 });
    while (service.settings.get("settings/checkout") !== value) await sleep(10);
  }
});
