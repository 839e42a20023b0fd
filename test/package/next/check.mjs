// Checks examples/next in the current folder, which has installed it. With the argument "dev" it runs `next dev` and
// edits the sources. With "start" it runs `next build` and `next start`.
import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { resolve } from "node:path";
import { createInterface } from "node:readline";
import { Readable } from "node:stream";
import { setTimeout as sleep } from "node:timers/promises";

const NEXT = "node_modules/next/dist/bin/next";
const POLL_MS = 250;
// Next.js starts one build worker fewer than CIRCLE_NODE_TOTAL says, or else than the machine has cores.
const env = { ...process.env, NEXT_TELEMETRY_DISABLED: "1", CIRCLE_NODE_TOTAL: "4" };
const { openStore } = createRequire(resolve("package.json"))("kvraft/server");

/** Runs a server on a free port while `use` runs. */
async function serving(command, use) {
  const args = [NEXT, command, "--hostname", "127.0.0.1", "--port", "0"];
  const server = spawn(process.execPath, args, { env, stdio: ["ignore", "pipe", "inherit"] });
  const ended = once(server, "close");
  const url = new Promise((found, reject) => {
    createInterface(server.stdout).on("line", (line) => {
      console.log(line);
      const [address] = /http:\/\/127\.0\.0\.1:\d+/.exec(line) ?? [];
      if (address !== undefined) found(address);
    });
    void ended.then(() => reject(new Error(`next ${command} ended early`)));
  });
  try {
    await use(await url);
  } finally {
    server.kill("SIGINT");
    await ended;
  }
}

async function textOf(url, options) {
  const response = await fetch(url, options);
  const text = await response.text();
  assert.equal(response.status, 200, `${url}: ${text}`);
  return text;
}

/**
 * Checks the page, its styles, the route and the stream. `between` runs between two votes, while the stream is open.
 */
async function checkPoll(url, votesBefore, between = async () => {}) {
  const page = await textOf(url);
  assert.match(page, new RegExp(`<output id="Raft"[^>]*>${votesBefore}<`));
  const [, styles] = /rel="stylesheet" href="([^"]+)"/.exec(page);
  assert.match(await textOf(url + styles), /\.tabular-nums/);
  assert.equal((await fetch(`${url}/api/votes?choice=none`, { method: "POST" })).status, 400);

  const stream = Readable.fromWeb((await fetch(`${url}/api/live`)).body);
  const lines = createInterface(stream)[Symbol.asyncIterator]();
  const expectEvent = async (votes) => {
    assert.equal((await lines.next()).value, `data: {"Raft":${votes},"Paxos":0}`);
    assert.equal((await lines.next()).value, "");
  };
  const vote = async (count) => {
    assert.deepEqual(JSON.parse(await textOf(`${url}/api/votes?choice=Raft`, { method: "POST" })), { count });
    await expectEvent(count);
  };
  try {
    await expectEvent(votesBefore);
    await vote(votesBefore + 1);
    await between();
    await vote(votesBefore + 2);
  } finally {
    stream.destroy();
  }
}

function edit(file, from, to) {
  const text = readFileSync(file, "utf8");
  assert.ok(text.includes(from), `${file} lacks ${from}`);
  writeFileSync(file, text.replace(from, to));
}

/** The edit makes the store's module run again, and its new class makes Tailwind read the project again. */
async function editSources(url) {
  edit("lib/store.js", "export function", 'export const EDIT = "after the edit";\nexport function');
  edit("app/page.jsx", "{ getStore }", "{ EDIT, getStore }");
  edit("app/page.jsx", "</main>", '<p className="italic">{EDIT}</p></main>');
  while (!(await textOf(url)).includes("after the edit")) await sleep(POLL_MS);
}

async function develop() {
  await serving("dev", (url) => checkPoll(url, 0, () => editSources(url)));
  assert.equal(execFileSync("git", ["status", "--porcelain", "data"], { encoding: "utf8" }), "");
}

async function buildAndStart() {
  // The store is open meanwhile, as it is while the last release of a site still runs.
  const store = await openStore({ dataDir: "data", shared: true });
  await store.put("votes/Raft", "40");
  const build = spawn(process.execPath, [NEXT, "build"], { env, stdio: ["ignore", "pipe", "pipe"] });
  let output = "";
  for (const stream of [build.stdout, build.stderr]) stream.on("data", (text) => (output += text));
  const [code] = await once(build, "close");
  await store.close();
  console.log(output);
  assert.equal(code, 0);
  assert.match(output, /using 3 workers/);
  assert.doesNotMatch(output, /warning/i);
  assert.match(readFileSync(".next/server/app/results.html", "utf8"), /40 votes so far/);
  await serving("start", (url) => checkPoll(url, 40));
}

rmSync("data", { recursive: true, force: true });
execFileSync("git", ["init", "--quiet"]);
await { dev: develop, start: buildAndStart }[process.argv[2]]();
console.log("the page, its styles, the route and the stream work");
