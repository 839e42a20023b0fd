// @module-tag slow
// The network between programs: which mistakes it exposes, and that sockets and `fetch` do what they do on this Node.
import { execFile } from "node:child_process";
import { promisify } from "node:util";

import { describe, expect, test } from "vitest";

import type { SimulatedCluster } from "../../testing/index.js";
import { simulateStore } from "../harness/sim/simulate-store.js";
import { temporaryDirectory, writeProgram } from "./helpers.js";

const simulate = (seeds: number, body: (cluster: SimulatedCluster) => Promise<void>): Promise<unknown> =>
  simulateStore({ seeds, servers: 1, shrink: false, pageDir: temporaryDirectory() }, body);

describe("chaos finds a crash between a debit and its credit in 30 of 100 seeds", () => {
  const LEDGER = `import http from "node:http"; import net from "node:net"; import { rows } from "rows";
    http.createServer((request, response) => { rows.add(request.url); response.end() }).listen(80);
    net.createServer((socket) => {
      let line = "";
      socket.on("error", () => {}).on("data", (piece) => {
        line += piece;
        if (line.endsWith(";")) { rows.add(line); socket.end("ok") }
      });
    }).listen(81);`;

  test.each(
    Object.entries({
      "the store": `import { connect } from "kvraft/server"; const { clerk } = await connect("store:7001");
        const send = (row) => clerk.put(row, "1");`,
      HTTP: `const send = (row) => fetch("http://ledger" + row, { method: "PUT" });`,
      TCP: `import net from "node:net"; const send = (row) => new Promise((resolve, reject) =>
        net.connect(81, "ledger").on("data", resolve).on("error", reject).write(row + ";"));`,
    }),
  )("through %s", { timeout: 180_000 }, async (way, send) => {
    const ledger = writeProgram(LEDGER);
    const web = writeProgram(`import { setTimeout as sleep } from "node:timers/promises"; ${send}
      const put = (row) => send(row).catch(() => sleep(100).then(() => put(row)));
      import http from "node:http";
      http.createServer(async ({ url }, response) => {
        await put("/debit" + url); await put("/credit" + url); response.end();
      }).listen(80);`);
    const found = new Set<number>();
    await simulate(100, async (cluster) => {
      const rows = new Set<string>();
      const usesStore = way === "the store";
      if (!usesStore) await cluster.run(ledger, { name: "ledger", modules: { rows: { rows } } }).listening();
      await cluster.run(web, { name: "web" }).listening();
      let transfers = 0;
      const customers = setInterval(() => void fetch(`http://web/${transfers++}`).catch(() => {}), 500);
      await cluster.chaos(10_000);
      clearInterval(customers);
      await cluster.clock.sleep(20_000);
      if (usesStore) for await (const { key } of cluster.clerk().scan("/")) rows.add(key);
      if ([...rows].some((row) => !rows.has(row.replace("debit", "credit")))) found.add(cluster.seed);
    });
    expect(found.size).toBeGreaterThanOrEqual(30);
  });
});

test("TCP splits and joins writes as the seed decides, and keeps their bytes in order", async () => {
  const reader = writeProgram(`import net from "node:net";
    const server = net.createServer((socket) =>
      socket.on("data", (piece) => console.log(String(piece))).on("end", () => server.close())).listen(81);`);
  const writer = writeProgram(`import net from "node:net";
    const socket = net.connect(81, "reader", () => { socket.write("one;"); socket.write("two;"); socket.end("three;") });`);
  const reads: string[] = [];
  await simulate(20, async (cluster) => {
    const machine = cluster.run(reader, { name: "reader" });
    await machine.listening();
    cluster.run(writer);
    await machine.exited();
    const pieces = machine.output.trim().split("\n");
    expect(pieces.join("")).toBe("one;two;three;");
    reads.push(...pieces);
  });
  expect(reads).toEqual(expect.arrayContaining(["one;", "one;two;", expect.stringMatching(/[^;]$/)]));
});

/** Returns a program with a server at `url` that echoes each request. */
const withEcho = (body: string): string => `import http from "node:http"; import { once } from "node:events";
  import { text } from "node:stream/consumers"; import { setTimeout as sleep } from "node:timers/promises";
  const server = http.createServer(async (request, response) => {
    const { method, headers } = request;
    const echo = [method, headers.authorization, headers["content-length"], await text(request).catch(() => "")];
    response.writeHead(200, ["Set-Cookie", "a=1", "Set-Cookie", "b=2"]).end(echo.join());
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const url = "http://127.0.0.1:" + server.address().port;
  const show = (reply) => reply.then((each) => each.text())
    .then(console.log, ({ name, cause }) => console.log(name, cause?.code, cause?.message));
  ${body}
  process.exit();`;

const withSocket = (onConnection: string, body: string): string => `import net from "node:net";
  const server = net.createServer((peer) => { ${onConnection} }).listen(0, "127.0.0.1", () => {
    const socket = net.connect(server.address().port, "127.0.0.1"); ${body}
  });`;

const PROGRAMS = {
  "requests that fetch refuses": withEcho(`
    const headers = { "content-length": "99", "keep-alive": "timeout=5", expect: "100-continue", upgrade: "h2c",
      "transfer-encoding": "chunked", connection: "close" };
    for (const header of Object.entries(headers)) await show(fetch(url, { method: "POST", body: "abc", headers: [header] }));
    const stale = { "content-length": "9" };
    await show(fetch(url, { headers: stale }));
    await show(fetch(url, { method: "POST", body: new Blob(["abc"]).stream(), duplex: "half", headers: stale }));`),
  "the headers of a response and of its clone": withEcho(`const reply = await fetch(url);
    for (const { headers, type, url: own } of [reply, reply.clone()]) {
      console.log(headers.getSetCookie(), headers.has("date"), type, own === url + "/");
      try { headers.set("a", "b") } catch (error) { console.log(String(error)) }
      new Headers(headers).set("a", "b");
    }`),
  "an abort after the body has arrived": withEcho(`const stop = new AbortController();
    const reply = fetch(url, { signal: stop.signal }); await reply; await sleep(50); stop.abort();
    console.log(await (await reply).text().catch(() => "rejected"));
    await show(fetch(new Request(url, { signal: stop.signal }), { signal: null }));`),
  "a Request as either argument": withEcho(`
    const request = () => new Request(url, { method: "PUT", body: "5", headers: { authorization: "token" } });
    await show(fetch(request())); await show(fetch(url, request()));
    const body = new ReadableStream({ start: (controller) => controller.enqueue(new Uint8Array(1)) });
    fetch(new Request(url, { method: "POST", body, duplex: "half" }));
    await once(server, "request"); console.log("streams");`),
  resetAndDestroy: withSocket(
    `peer.on("error", ({ code }) => console.log(code)).on("end", () => console.log("end")).write("x"); server.close();`,
    `socket.on("data", () => socket.resetAndDestroy());`,
  ),
  "open sockets have different local ports": `import net from "node:net"; import { once } from "node:events";
    const server = net.createServer(); await once(server.listen(0, "127.0.0.1"), "listening");
    const open = async () => {
      const socket = net.connect(server.address().port, "127.0.0.1"); await once(socket, "connect"); return socket;
    };
    const countPorts = (sockets) => new Set(sockets.map(({ localPort }) => localPort)).size;
    const [first, ...others] = await Promise.all([open(), open(), open()]); console.log(countPorts([first, ...others]));
    await once(first.end(), "close"); console.log(countPorts([...others, await open(), await open()]));
    process.exit();`,
  "a client's local port is the remote port that the server sees": `import net from "node:net"; import { once } from "node:events";
    const server = net.createServer(); await once(server.listen(0, "127.0.0.1"), "listening");
    const socket = net.connect(server.address().port, "127.0.0.1");
    const [[peer]] = await Promise.all([once(server, "connection"), once(socket, "connect")]);
    console.log(peer.remotePort === socket.localPort); process.exit();`,
  "unref while connecting": withSocket(
    `peer.unref();`,
    `server.unref(); socket.unref().on("connect", () => console.log("connected"));`,
  ),
};

test.each(Object.entries(PROGRAMS))("as on Node: %s", async (_, source) => {
  const file = writeProgram(source);
  const { stdout } = await promisify(execFile)(process.execPath, [file]);
  expect(stdout).not.toBe("");
  await simulate(1, async (cluster) => {
    const machine = cluster.run(file);
    await machine.exited({ timeoutMs: 3000 });
    expect(machine.output).toBe(stdout);
  });
});

test("fetch refuses a port that the Fetch standard blocks", async () => {
  const file = writeProgram(`import http from "node:http"; http.createServer((_, reply) => reply.end()).listen(6000);`);
  await simulate(1, async (cluster) => {
    await cluster.run(file, { name: "web" }).listening();
    await expect(fetch("http://web:6000")).rejects.toMatchObject({ cause: { message: "bad port" } });
  });
});
