// @module-tag slow
// Each program must print the same, and end the same way, on this Node and under `cluster.run`. CI runs this on the
// oldest and the newest Node.
import { execFile, execFileSync } from "node:child_process";
import { basename, dirname, join } from "node:path";

import { expect, test } from "vitest";

import { simulateStore } from "../harness/sim/simulate-store.js";
import { temporaryDirectory, writeProgram } from "./helpers.js";

/** Starts `server` on a free port, and leaves its URL in `url`. */
const SERVE = `
  await new Promise((resolve) => server.listen(0, "127.0.0.1", resolve));
  const { port } = server.address();
  const url = "http://127.0.0.1:" + port;`;

const tsconfig = (compilerOptions: object): string => JSON.stringify({ compilerOptions });

const NAMESPACES = {
  "main.ts": `import { Limits, Row, Shape, Size, A, make } from "./all.js";
    namespace Unused { export const max = 1; console.log("runs", "namespace A { b }") }
    Limits.used += 2; Limits.use(); console.log(JSON.stringify([Limits, A, Row.empty, Shape.sides, Size.of(), make.id]));`,
  "all.ts": `import { sep } from "node:path";
    export namespace Limits { export const max = 3, { length } = sep; export let used = 0; export function use() { used++ }
      export namespace Inner { export enum Kind { One } } export namespace Types { export type Id = number } }
    export namespace Limits { export const twice = Limits.max * 2; export namespace Inner { export const max = 4 } }
    export namespace A.B { export class C { static id = 5 } export const id = B.C.id}
    export class Row { id = 0 } export namespace Row { export const empty = new Row() }
    export enum Size { Small } export namespace Size { export const of = () => Size.Small }
    export function make() {} export namespace make { export const id = 6 }
    interface Shape {} namespace Shape { export const sides = 4 } export { Shape };`,
};

/** A string is the file main.mjs. Otherwise the first file is the entry. Node gets TypeScript as tsc compiles it. */
const PROGRAMS: Record<string, string | Record<string, string>> = {
  "live bindings, cycles, stars and defaults": {
    "main.mjs": `import answer, * as all from "./all.mjs"; import { count, bump } from "./all.mjs";
      import data from "./data.json" with { type: "json" };
      bump(); console.log(count, answer(), Object.keys(all), all.inner.early, data, import.meta.url.endsWith("/main.mjs"));`,
    "all.mjs": `export * from "./count.mjs"; export * as inner from "./cycle.mjs"; export function hoisted() { return "hoisted" }
      export default (() => 42)
      export const { a, b: [c = 3, ...d] } = { a: 1, b: [] }; export { a as "a b" };`,
    "count.mjs": `export let count = 0; export const bump = () => count++; export default "not starred";`,
    "cycle.mjs": `import { hoisted, count } from "./all.mjs"; export const early = hoisted() + count;`,
    "data.json": `{ "list": [1] }`,
  },
  "top-level await and import()": {
    "main.mjs": `import "./slow.mjs"; import "./quick.cjs"; console.log((await import("./slow.mjs")).value);
      await import("./absent.mjs").catch((error) => console.log(error.code));
      for (const _ of [1, 2]) await import("./bad.mjs").catch((error) => console.log(error.message));
      await import("./wrong.mjs").catch((error) => console.log(error.name));`,
    "slow.mjs": `await new Promise((resolve) => setTimeout(resolve, 1)); console.log("slow"); export const value = 1;`,
    "quick.cjs": `console.log("quick", require.main === module);`,
    "bad.mjs": `console.log("once"); throw new Error("bad");`,
    "wrong.mjs": `import { absent } from "./slow.mjs";`,
  },
  "CommonJS, packages and require of an ES module": {
    "main.cjs": `#!/usr/bin/env node
      exports.early = 1; const lib = require("lib");
      console.log(lib.kind, lib.early, require.main === module, require("./esm.mjs").default, this === exports);
      try { require("absent") } catch (error) { console.log(error.code) }
      import("lib").then(({ kind }) => console.log(kind)); return;`,
    "esm.mjs": `export default "esm";`,
    "node_modules/lib/package.json": `{ "exports": { "import": "./i.mjs", "require": "./r.js" } }`,
    "node_modules/lib/r.js": `module.exports = { kind: "required", early: require("../../main.cjs").early };`,
    "node_modules/lib/i.mjs": `export const kind = "imported";`,
  },
  "imports that Node refuses": {
    "main.mjs": `for (const name of ["json", "named", "found"]) console.log(await import("./" + name + ".mjs").then(() => "ok", (error) => error.name));`,
    "json.mjs": `import data from "./data.json";`,
    "named.mjs": `import { hidden } from "./index.cjs";`,
    "found.mjs": `import { plain } from "./index.cjs";`,
    "index.cjs": `module.exports = require("./names.cjs");`,
    "names.cjs": `exports.plain = 1; Object.assign(exports, { hidden: 2 });`,
    "data.json": "1",
  },
  "names and formats that Node lacks": {
    "main.mjs": `for (const name of ["./json.mjs", "./builtin.mjs", "./again.mjs", "./old/a.js", "#/kept.mjs"])
      console.log(await import(name).then(() => "ok", (error) => error.name));`,
    "json.mjs": `import { imports } from "./package.json" with { type: "json" };`,
    "builtin.mjs": `import { exists } from "node:fs/promises";`,
    "again.mjs": `export { gone } from "./kept.mjs";`,
    "kept.mjs": `export const kept = 1;`,
    "old/a.js": `import "node:os";`,
    "old/package.json": `{ "type": "commonjs" }`,
    "package.json": `{ "imports": { "#/*": "./*" } }`,
  },
  "import copies the exports of CommonJS": {
    "main.mjs": `import * as all from "./settings.cjs"; import whole, { db, open } from "./db.cjs";
      open(); console.log(all.port, db, whole.db);`,
    "settings.cjs": `module.exports = { port: 3000 };`,
    "db.cjs": `exports.db = null; exports.open = () => { exports.db = "open" };`,
  },
  "a module runs up to its await before the next one starts": {
    "main.mjs": `import "./a.mjs"; import "./b.mjs"; await import("./later.mjs");`,
    "later.mjs": `import "./a.mjs?2"; import "./b.mjs?2";`,
    "a.mjs": `console.log("a"); await 0; console.log("a goes on");`,
    "b.mjs": `console.log("b", new URL(import.meta.url).search);`,
  },
  "an imported function has no this": {
    "main.mjs": `import { self, swap } from "./a.mjs"; console.log(self(), self.call(1)); swap(); console.log(self());`,
    "a.mjs": `export function self() { return this } export const swap = () => { self = function () { return [this] } };`,
  },
  "TypeScript that becomes CommonJS": {
    "main.ts": `process.env.DB = "set"; import { url, early } from "./config"; import { port } from "./config.json";
      import library from "./library"; import * as all from "./all"; import path = require("node:path");
      export function hoisted() { return "hoisted" }
      export namespace Types { export interface Row { id: number } export type Id = Row["id"] }
      declare global { namespace Express { const user: string } }
      console.log(url, early, port, library(), all.url, path.extname("a.b"), require.main === module, "namespace A { b }");
      import("./config").then((config) => console.log(config.url));`,
    "config.ts": `import { hoisted } from "./main"; export const url = process.env.DB, early = hoisted();`,
    "all.ts": `export * from "./config"; export const url = "own";`,
    "config.json": `{ "port": 80 }`,
    "library.js": `Object.defineProperty(exports, "__esModule", { value: true }); exports.default = () => "called";`,
    "tsconfig.json": `{ /* A comment. */ "extends": "./base", "include": ["./**/*"], }`,
    "base.json": tsconfig({ module: "commonjs", allowJs: true, resolveJsonModule: true }),
  },
  "TypeScript's forms of export in CommonJS": {
    "main.ts": `import Store, { a, b, count, bump, Size, inner, renamed, over, Later, late } from "./all"; import whole from "./whole";
      bump(); console.log(new Store().id, a, b, count, Size.Large, inner.one, renamed, over(1), Later.id, whole(), late);`,
    "all.ts": `export const { a, b: [b] } = { a: 1, b: [2] }; export let count = 0; export const bump = () => count++;
      export enum Size { Small, Large } export * as inner from "./one"; import { one, Shape } from "./one";
      export { one as renamed, Shape }; export function over(n: number): number; export function over(n: any) { return n }
      export default class Store { id = 3 } class Later { static id = 4 } export { Later }; export let late: number; late ??= 5;`,
    "one.ts": `export const one = 1; export interface Shape {}`,
    "whole.ts": `import { one } from "./one"; export = () => one;`,
    "tsconfig.json": tsconfig({ module: "nodenext", target: "es2021" }),
  },
  "TypeScript's namespaces in CommonJS": {
    ...NAMESPACES,
    "tsconfig.json": tsconfig({ module: "commonjs", target: "es2020" }),
  },
  "TypeScript's namespaces in an ES module": {
    ...NAMESPACES,
    "package.json": `{ "type": "module" }`,
    "tsconfig.json": tsconfig({ module: "nodenext", target: "es2022" }),
  },
  "TypeScript's private field that reads the parameter property of a base class": {
    "main.ts": `class Base { constructor(protected size: number) {} }
      class Pool extends Base { #free = this.size; free() { return this.#free } } console.log(new Pool(2).free());`,
    "tsconfig.json": tsconfig({ module: "commonjs", target: "es2020" }),
  },
  "the functions of Module that load nothing": {
    "main.cjs": `const { Module } = require("node:module"); console.log(Module._nodeModulePaths("/a"), Module.wrap("1"));`,
  },
  "TypeScript's aliases in a generated client that imports itself": {
    "main.ts": `import { Orders } from "./orders"; console.log(Object.keys(Orders), new Orders.Page());`,
    "orders.ts": `import * as API from "./orders"; export class Orders {} export class Page {} export interface Order {}
      export namespace Orders { export import Order = API.Order; export import Page = API.Page; }`,
    "tsconfig.json": tsconfig({ module: "commonjs", target: "es2020" }),
  },
  "Module.prototype.require": {
    "main.cjs": `const { prototype } = require("node:module").Module; const { require: load } = prototype;
      console.log(load.call(module, "./a.cjs") === require("./a.cjs"), prototype.require("os") === require("os"), typeof prototype.load);`,
    "a.cjs": `console.log("once");`,
  },
  "TypeScript that stays an ES module": {
    "main.ts": `import { unused } from "./a.js"; import * as all from "./b.cjs"; class Row { id!: number } console.log(new Row(), all.port);`,
    "a.ts": `console.log("loaded"); export const unused = 1;`,
    "b.cjs": `module.exports = { port: 80 };`,
    "package.json": `{ "type": "module" }`,
    "tsconfig.json": tsconfig({ module: "nodenext", target: "es2022", allowJs: true, verbatimModuleSyntax: true }),
  },
  "the default export of a .cts file": {
    "main.ts": `import whole, { named } from "./a.cjs"; import { required } from "./b.cjs";
      console.log(whole.default, named, required, (await import("./a.cjs")).default === whole);`,
    "a.cts": `export default "default"; export const named = "named";`,
    "b.cts": `import value from "./a.cjs"; export const required = value;`,
    "package.json": `{ "type": "module" }`,
    "tsconfig.json": tsconfig({ module: "nodenext", target: "es2022" }),
  },
  "TypeScript's fields before ES2022": {
    "main.ts": `import "./private";
      class Row { constructor(row: object) { Object.assign(this, row) } set role(name: string) { console.log(name) } }
      class User extends Row { id!: number; role = "guest"; copy = this.row; constructor(private row: object) { super(row) } }
      console.log(new User({ id: 7 }));`,
    "private.ts": `export class Pool { name?: string; size = 2; #free = this.size; free() { return this.#free } }
      console.log(new Pool(), new Pool().free());`,
    "tsconfig.json": tsconfig({ module: "commonjs", target: "es2020" }),
  },
  "the environment holds text": `process.env.RETRIES ??= 3; console.log(process.env.RETRIES + 1);`,
  "positions in a stack": `import path from "node:path";\nexport default 1; export const at = new Error().stack.match(/main.mjs:\\d+:\\d+/)[0];
    console.log(at, path.basename(process.argv[1]));`,
  "globals of its own": `globalThis.mine = 1; global.Response = class { static mine = 2 };
    Object.defineProperty(globalThis, "Request", { value: 3 }); Object.defineProperty(globalThis, "Request", { value: 4 });
    console.log(mine, Response.mine, Request, typeof globalThis.setTimeout, "Map" in globalThis, global === globalThis);`,
  "an empty event loop": `process.exitCode = 3; let turns = 0; setInterval(() => console.log("never"), 60_000).unref();
    import("node:timers/promises").then(({ setTimeout }) => setTimeout(60_000, 0, { ref: false }));
    process.on("beforeExit", () => turns++ < 2 && setTimeout(() => console.log("again"), 1));
    process.on("exit", (code) => console.log("exit", code, turns));`,
  "an await that never settles": `console.log("waits"); await new Promise(() => {});`,
  "an exit in a timer": `process.on("exit", (code) => (process.exitCode = code + 1));
    setTimeout(() => { process.nextTick(() => console.log("never")); process.exit(4); console.log("never") });`,
  "a signal with a listener, and one without": `setInterval(() => {}, 1000);
    process.once("SIGINT", (name) => { console.log(name); process.kill(process.pid, "SIGINT") }); process.kill(process.pid, "SIGINT");`,
  "listeners for uncaught errors": `import { PassThrough } from "node:stream"; const seen = [];
    process.on("uncaughtException", (error, origin) => seen.push(error.message + " " + origin) === 6 && setTimeout(last));
    const fail = (text) => () => { throw new Error(text) };
    setTimeout(fail("timer")); setImmediate(fail("immediate")); process.nextTick(fail("tick")); queueMicrotask(fail("microtask"));
    new PassThrough().destroy(new Error("stream")); Promise.reject(new Error("rejection"));
    function last() { process.on("unhandledRejection", (error) => seen.push(error.message)); Promise.reject(new Error("own")) }
    process.on("exit", () => console.log(seen.sort()));`,
  "reading files": `import fs from "node:fs"; import fsp from "node:fs/promises"; import { text } from "node:stream/consumers";
    import { promisify } from "node:util"; const me = new URL(import.meta.url);
    console.log((await fsp.readFile(me, "utf8")).length, (await promisify(fs.stat)(me)).isFile(), await fsp.readdir(new URL(".", me)));
    console.log(await text(fs.createReadStream(me, { start: 7, end: 8 })), await fsp.access("absent").catch((error) => error.code));
    const handle = await fsp.open(me); console.log((await handle.read(Buffer.alloc(6), 0, 6, 0)).buffer + ""); await handle.close();
    fs.writeSync(1, "written\\n"); fs.write(1, Buffer.from("later\\n"), (error, bytes) => console.log(error, bytes));`,
  compression: `import zlib from "node:zlib"; import { promisify } from "node:util"; import { text } from "node:stream/consumers";
    console.log(await promisify(zlib.brotliDecompress)(await promisify(zlib.brotliCompress)("once")) + "");
    const gzip = zlib.createGzip(); const gunzip = gzip.pipe(new zlib.Gunzip()); gzip.write("flushed"); gzip.flush();
    console.log(await new Promise((resolve) => gunzip.once("data", resolve)) + ""); gunzip.pause();
    gzip.end("x".repeat(200_000)); console.log((await text(gunzip)).length);
    const web = new Blob(["web"]).stream().pipeThrough(new CompressionStream("gzip")).pipeThrough(new DecompressionStream("gzip"));
    console.log(await new Response(web).text());
    console.log(await text(zlib.createInflate().end("no")).catch((error) => error.code));`,
  cryptography: `import nodeCrypto from "node:crypto"; import { promisify } from "node:util"; const data = Buffer.from("data");
    const digest = crypto.subtle.digest("SHA-256", data); data.fill(1); console.log(Buffer.from(await digest).toString("hex"));
    const keys = await crypto.subtle.generateKey({ name: "ECDSA", namedCurve: "P-256" }, false, ["sign", "verify"]);
    const how = { name: "ECDSA", hash: "SHA-256" };
    console.log(await crypto.subtle.verify(how, keys.publicKey, await crypto.subtle.sign(how, keys.privateKey, data), data));
    console.log(await crypto.subtle.digest("absent", data).catch((error) => error.name));
    console.log((await promisify(nodeCrypto.scrypt)("a", "b", 4, { N: 2 })).toString("hex"));
    nodeCrypto.generateKeyPair("ed25519", (error, publicKey, privateKey) =>
      nodeCrypto.sign(null, data, privateKey, (_, signature) => console.log(nodeCrypto.verify(null, data, publicKey, signature))));`,
  "the callbacks of dns.lookup": `import dns from "node:dns";
    dns.lookup("127.0.0.1", (...one) => dns.lookup("127.0.0.1", { all: true }, (...all) => console.log(one, all)));`,
  "a socket's own address, and a timeout that is taken back": `import net from "node:net"; import { once } from "node:events";
    const server = net.createServer(); ${SERVE}
    const socket = net.connect(port, "127.0.0.1"); await once(socket, "connect"); const onTimeout = () => {};
    console.log(socket.localAddress, socket.setTimeout(9000, onTimeout).listenerCount("timeout"));
    console.log(socket.setTimeout(0, onTimeout).listenerCount("timeout")); process.exit();`,
  "half-open sockets and backpressure": `import net from "node:net"; import { once } from "node:events"; import { text } from "node:stream/consumers";
    const server = net.createServer({ allowHalfOpen: true }, (socket) => {
      let bytes = 0; socket.on("data", (chunk) => (bytes += chunk.length)).on("end", () => setTimeout(() => socket.end("got " + bytes), 2));
    }); ${SERVE}
    const socket = net.connect(port, "127.0.0.1"); console.log(socket instanceof net.Socket, socket.readyState, server.listening);
    console.log(socket.write(Buffer.alloc(5_000_000))); await once(socket, "drain"); console.log(socket.remoteAddress, socket.remotePort === port);
    console.log(await text(socket.end("!")), socket.bytesWritten);
    console.log((await once(net.createServer().listen(port, "127.0.0.1"), "error"))[0].code);
    await once(server.close(), "close"); server.close((error) => console.log(error.code, server.address()));
    const [error] = await once(socket.connect(port, "127.0.0.1"), "error"); console.log(error.code, error.syscall, error.port === port);`,
  "a graceful shutdown": `import http from "node:http"; import { once } from "node:events"; import { text } from "node:stream/consumers";
    const server = http.createServer((request, response) => {
      if (request.url === "/last") server.close(() => console.log("closed"));
      setTimeout(() => response.setHeader("connection", request.url === "/last" ? "close" : "keep-alive").end(request.url), 2);
    }); ${SERVE}
    const get = async (path) => { const request = http.get(url + path); return [await text((await once(request, "response"))[0]), request.reusedSocket] };
    console.log(await Promise.all([get("/a"), get("/b")])); await new Promise((resolve) => setTimeout(resolve, 1));
    const last = await get("/last"); process.on("exit", () => console.log(last));`,
  "the timeouts of a server": `import http from "node:http"; import net from "node:net"; import { text } from "node:stream/consumers";
    const server = http.createServer({ connectionsCheckingInterval: 10 }, (request) => request.resume()); ${SERVE}
    const limit = (ms) => (server.requestTimeout = server.headersTimeout = ms);
    for (const sent of ["GET / HT", "POST / HTTP/1.1\\r\\nHost: a\\r\\nContent-Length: 9\\r\\n\\r\\nx", "nonsense\\r\\n"]) {
      const socket = net.connect(port, "127.0.0.1"); socket.write(sent); const reply = text(socket);
      // A timeout that expired before the server had read the request would reset the connection.
      const peer = await new Promise((resolve) => server.once("connection", resolve));
      while (peer.bytesRead < sent.length && !peer.destroyed) await new Promise((resolve) => setTimeout(resolve, 1));
      limit(40); console.log((await reply).split("\\r")[0]); limit(60_000);
    }
    http.get(url, { timeout: 5 }).on("timeout", () => server.close().closeAllConnections()).on("error", (error) => console.log(error.code));`,
  "redirects and bodies of fetch": `import http from "node:http"; import zlib from "node:zlib"; import { text } from "node:stream/consumers";
    const server = http.createServer(async (request, response) => {
      const body = await text(request); const path = request.url.slice(1);
      if (path === "loop") response.writeHead(302, { location: "/loop" }).end();
      else if (/^3/.test(path)) response.writeHead(Number(path), { location: "/end" }).end("moved");
      else if (path === "cut") response.write("part", () => setTimeout(() => request.socket.destroy(), 20));
      else if (path === "endless") response.write("part");
      else response.writeHead(200, { "content-encoding": "gzip", "set-cookie": ["a=1", "b=2"] })
        .end(zlib.gzipSync([request.method, request.headers["content-type"]?.split(";")[0], body.replaceAll(/--.*/g, "")].join()));
    }); ${SERVE}
    for (const status of [302, 303, 307]) {
      const reply = await fetch(url + "/" + status, { method: "POST", body: "sent" });
      console.log(await reply.text(), reply.redirected, reply.url === url + "/end", reply.headers.getSetCookie());
    }
    console.log((await fetch(url + "/301", { redirect: "manual" })).status, await (await fetch(url, { method: "HEAD" })).text());
    console.log(await fetch(url + "/loop").catch((error) => error.message + error.cause.message));
    const form = new FormData(); form.append("file", new Blob(["in a form"]), "a.txt");
    for (const body of [new Blob(["blob"], { type: "a/b" }), form, new URLSearchParams("a=1"), new Blob(["stream"]).stream()]) {
      console.log(JSON.stringify(await (await fetch(new Request(url, { method: "PUT", body, duplex: "half" }))).text()));
    }
    console.log(await fetch(url + "/cut").then((reply) => reply.text()).catch((error) => error.message + error.cause.code));
    const stop = new AbortController(); const endless = await fetch(url + "/endless", { signal: stop.signal });
    const reading = endless.text(); stop.abort(); console.log(await reading.catch((error) => error.name));
    server.close().closeAllConnections();`,
  "asynchronous context": `import http from "node:http"; import { AsyncLocalStorage } from "node:async_hooks";
    const storage = new AsyncLocalStorage(); const server = http.createServer((_, response) => response.end()); ${SERVE}
    for (const id of [1, 2]) await storage.run(id, () => new Promise((resolve) =>
      http.get(url, (reply) => { console.log(storage.getStore()); reply.resume().on("end", resolve) })));
    server.close();`,
};

interface Outcome {
  readonly output: string;
  readonly exitCode: number | null;
  readonly signalCode: string | null;
}

/** Compiles a TypeScript project, and returns its new entry file. */
function built(entry: string): string {
  const root = dirname(entry);
  const outDir = join(root, "out");
  execFileSync(process.execPath, ["node_modules/typescript/bin/tsc", "-p", root, "--noCheck", "--outDir", outDir]);
  return join(outDir, `${basename(entry, ".ts")}.js`);
}

function onNode(file: string): Promise<Outcome> {
  return new Promise((resolve) => {
    const child = execFile(process.execPath, [file], (_, output) =>
      resolve({ output, exitCode: child.exitCode, signalCode: child.signalCode }),
    );
  });
}

test.each(Object.entries(PROGRAMS))("%s", async (_, files) => {
  const file = writeProgram(files);
  const real = await onNode(file.endsWith(".ts") ? built(file) : file);
  expect(real.exitCode, "the program fails on Node itself").not.toBe(1);
  await simulateStore({ servers: 1, pageDir: temporaryDirectory() }, async (cluster) => {
    const machine = cluster.run(file);
    await machine.exited({ timeoutMs: 3000 });
    expect({ output: machine.output, exitCode: machine.exitCode, signalCode: machine.signalCode }).toEqual(real);
  });
});
