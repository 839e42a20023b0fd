// Services that are built on packages from npm, under `cluster.run`. `simulateStore` runs the first seed twice, and
// fails if the traces differ. Each runner's file registers these tests.
const assert = require("node:assert/strict");
const { once } = require("node:events");
const { readFileSync } = require("node:fs");
const { join } = require("node:path");

const { WebSocket } = require("ws");

const file = (name) => join(__dirname, "services", name);
const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

async function runTwo(cluster, name) {
  const machines = ["a", "b"].map((host) => cluster.run(file(name), { name: host }));
  for (const machine of machines) await machine.listening();
  return machines;
}

async function stop(machine) {
  machine.kill();
  assert.equal(await machine.exited({ timeoutMs: 10_000 }), 0);
}

async function sessions(cluster) {
  const [a, b] = await runTwo(cluster, "express.cjs");
  const login = await fetch("http://a/login/ada", { method: "POST", redirect: "manual" });
  const [cookie] = login.headers.get("set-cookie").split(";");
  await login.text();
  a.crash();
  a.start();
  const page = await fetch(new URL(login.headers.get("location"), "http://b"));
  assert.equal(await page.text(), readFileSync(file("express.cjs"), "utf8"));
  const answers = [];
  for (const host of ["b", "a", "b", "a"]) {
    const reply = await fetch(`http://${host}/me`, { headers: { cookie } });
    answers.push(reply.ok ? `${reply.headers.get("content-encoding")} ${await reply.json()}` : reply.status);
  }
  assert.deepEqual(answers, ["gzip ada", "gzip ada", "gzip ada", 429]);
  await stop(b);
}

const counter = (name) => async (cluster) => {
  const [a, b] = await runTwo(cluster, name);
  const headers = { "content-type": "application/json" };
  const add = (host, by) => fetch(`http://${host}/count`, { method: "POST", headers, body: JSON.stringify({ by }) });
  assert.equal(await (await add("a", 2)).text(), "2");
  assert.equal((await add("b", "many")).status, 400);
  await stop(a);
  assert.equal(await (await add("b", 3)).text(), "5");
  await stop(b);
};

async function webSockets(cluster) {
  const chat = cluster.run(file("chat.mjs"), { name: "chat" });
  const listener = cluster.run(file("listener.mjs"));
  await sleep(100);
  chat.crash();
  await sleep(1500);
  chat.start();
  await sleep(1000);
  const speaker = new WebSocket("ws://chat", { perMessageDeflate: false });
  await once(speaker, "open");
  speaker.send("hello");
  await once(speaker, "message");
  await sleep(100);
  assert.equal(listener.output, "open\nECONNREFUSED\nopen\nheard hello\n");
}

async function tokens(cluster) {
  await cluster.run(file("tokens.mjs"), { name: "tokens" }).listening();
  const checker = cluster.run(file("checker.mjs"), { name: "checker" });
  assert.equal(await checker.exited({ timeoutMs: 130_000 }), 0);
  const lines = checker.output.trim().split("\n").map(JSON.parse);
  assert.deepEqual(
    lines.map(({ hostname, time, msg }) => `${hostname} ${new Date(time).toJSON().slice(0, 16)} ${msg}`),
    ["checker 2030-01-01T00:01 valid", "checker 2030-01-01T00:02 ERR_JWT_EXPIRED"],
  );
}

const SCENARIOS = {
  "Express with both adapters, compression and files": sessions,
  "Fastify in TypeScript": counter("fastify.ts"),
  Hono: counter("hono.mjs"),
  "ws, in programs and in the test": webSockets,
  "axios, jose, pino, p-limit and node-cron": tokens,
};

module.exports = function register(test, { simulateStore }) {
  for (const [name, body] of Object.entries(SCENARIOS)) test(name, () => simulateStore({}, body));

  test("a transport of pino is refused by name", () =>
    assert.rejects(
      simulateStore({}, (cluster) => cluster.run(file("transport.mjs")).exited()),
      /the package thread-stream uses Worker of node:worker_threads.*modules: \{ "thread-stream": fake/,
    ));
};
