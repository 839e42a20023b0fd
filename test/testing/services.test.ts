// @module-tag slow
// The contract of `cluster.run`. services-as-node.test.ts compares its Node with the real one.
import { once } from "node:events";
import { existsSync, writeFileSync } from "node:fs";
import http from "node:http";
import net from "node:net";
import { dirname, join } from "node:path";
import { json, text } from "node:stream/consumers";
import { pathToFileURL } from "node:url";

import { describe, expect, onTestFinished, test, vi } from "vitest";

import type { RunOptions, SimulatedCluster } from "../../testing/index.js";
import { kvraftView } from "../../testing/services/store.js";
import { SEED } from "../harness/runner/depth.js";
import { simulateStore } from "../harness/sim/simulate-store.js";
import { failureOf, recordOf, sleep, writeProgram } from "./helpers.js";

/** Answers /count from a module's state, /slow after a second, and /get?URL with what that URL answers. */
const web = (): string =>
  writeProgram({
    "server.mjs": `import http from "node:http"; import { next } from "counter";
      const routes = {
        "/count": next,
        "/slow": () => new Promise((resolve) => setTimeout(resolve, 1000, "slow")),
        "/get": (url) => fetch(url, { signal: AbortSignal.timeout(500) }).then((reply) => reply.json(), (error) => error.cause?.code ?? error.name),
        "/exit": () => process.exit(7),
      };
      const server = http.createServer(async (request, response) => {
        const [path, query] = request.url.split("?");
        response.on("close", () => console.log("closed", path)).end(JSON.stringify(await routes[path](query)));
      }).listen(process.env.PORT ?? 80);
      process.on("SIGTERM", () => server.close());`,
    "package.json": '{ "type": "module" }',
    "node_modules/counter/index.js": "let count = 0; exports.next = () => ++count;",
  });

const get = (url: string): Promise<unknown> =>
  fetch(url).then(
    (reply) => reply.json(),
    (error) => error.cause.code,
  );

/** Runs a program to its end, and returns what it has printed. */
async function outputOf(files: string | Record<string, string>, options?: RunOptions): Promise<string> {
  const file = writeProgram(files);
  let output = "";
  await simulateStore({}, async (cluster) => {
    const machine = cluster.run(file, options);
    expect(await machine.exited({ timeoutMs: 60_000 }), machine.output).toBe(0);
    ({ output } = machine);
  });
  return output;
}

describe("a machine", () => {
  test("the body reaches a service at once, by node:http, node:net and fetch, and no other host", async () => {
    const file = web();
    await simulateStore({ seeds: 2 }, async (cluster) => {
      cluster.run(pathToFileURL(file), { name: "web" });
      const [reply] = await once(http.get("http://web/count"), "response");
      expect([await json(reply), reply.headers.date]).toEqual([1, expect.stringContaining("01 Jan 2030")]);
      const socket = net.connect(80, "WEB");
      socket.write("GET /count HTTP/1.1\r\nHost: web\r\nConnection: close\r\n\r\n");
      expect(await text(socket)).toMatch(/\r\n2$/);
      const urls = ["http://web/count", "http://web:81/", "http://localhost/", "http://other.invalid/"];
      expect(await Promise.all(urls.map(get))).toEqual([3, "ECONNREFUSED", "ECONNREFUSED", "ENOTFOUND"]);
    });
  });

  test("a real server on this host gets no connection", async () => {
    let connections = 0;
    const real = net.createServer(() => connections++).listen(0, "127.0.0.1");
    await once(real, "listening");
    onTestFinished(() => void real.close());
    const url = `http://127.0.0.1:${(real.address() as net.AddressInfo).port}/`;
    const file = web();
    await simulateStore({}, async (cluster) => {
      cluster.run(file, { name: "web" });
      expect([await get(url), await get(`http://web/get?${url}`)]).toEqual(["ECONNREFUSED", "ECONNREFUSED"]);
    });
    await sleep(10);
    expect(connections).toBe(0);
  });

  test("each machine and each boot has its own modules; a crash resets connections and runs no listener", async () => {
    const file = web();
    await simulateStore({}, async (cluster) => {
      const [a] = ["a", "b"].map((name) => cluster.run(file, { name }));
      expect([await get("http://a/count"), await get("http://a/count"), await get("http://b/count")]).toEqual([
        1, 2, 1,
      ]);
      const slow = get("http://a/slow");
      await sleep(100);
      a!.crash();
      expect([await slow, await get("http://a/count")]).toEqual(["ECONNRESET", "ECONNREFUSED"]);
      expect([a!.isOn, await a!.exited(), a!.signalCode]).toEqual([false, null, "SIGKILL"]);
      a!.start();
      await a!.listening();
      expect(await get("http://a/count")).toBe(1);
      expect(a!.output).not.toContain("/slow");
    });
  });

  test("signals: a listener drains, a paused program hears it later, and any other signal kills", async () => {
    const file = web();
    await simulateStore({}, async (cluster) => {
      const machine = cluster.run(file, { name: "web" });
      const slow = get("http://web/slow");
      await sleep(100);
      machine.pause();
      machine.kill();
      await expect(machine.exited({ timeoutMs: 20_000 })).rejects.toMatchObject({ code: "TIMEOUT" });
      machine.resume();
      expect([await slow, await machine.exited(), machine.signalCode]).toEqual(["slow", 0, null]);
      machine.start();
      await machine.listening();
      machine.kill("SIGWINCH");
      expect(machine.isOn).toBe(true);
      machine.kill("SIGHUP");
      expect([machine.isOn, machine.exitCode, machine.signalCode]).toEqual([false, null, "SIGHUP"]);
    });
  });

  test("an exit is no failure, and chaos does not restart the machine", async () => {
    const file = web();
    await simulateStore({ seeds: 3 }, async (cluster) => {
      const machine = cluster.run(file, { name: "web" });
      expect([await get("http://web/exit"), machine.exitCode]).toEqual(["UND_ERR_SOCKET", 7]);
      await cluster.chaos(3000, { faults: ["crashApp", "pauseApp"] });
      await expect(machine.listening()).rejects.toThrow("web has exited with code 7");
    });
  });

  test("a program has only its own environment, arguments, name and globals", async () => {
    const program = `import os from "node:os"; import fs from "node:fs"; import dns from "node:dns/promises"; import util from "node:util";
      console.log(process.env, Object.keys(util.parseArgs({ strict: false }).values), os.hostname(), globalThis.left, fs.left, await dns.lookup("box"));
      globalThis.left = fs.left = process.env.left = "over";`;
    expect(await outputOf(program, { name: "box", env: { A: "1", B: undefined }, args: ["-v"] })).toBe(
      "{ A: '1' } [ 'v' ] box undefined undefined { address: '127.0.0.1', family: 4 }\n",
    );
    expect("left" in globalThis).toBe(false);
  });

  test("TypeScript keeps its lines, and imports as its compiler allows", async () => {
    const output = await outputOf({
      "main.ts": `import { type Shape, Size } from "./shape.js"; import { twice } from "./lib";
        class Box implements Shape { constructor(readonly size: Size) {} }
        console.log(twice(new Box(Size.Large).size), typeof __dirname, new Error().stack!.match(/main.ts:\\d+/)![0]);`,
      "shape.ts": "export enum Size { Small, Large } export interface Shape { size: Size }",
      "lib/index.ts": "export const twice = (n: number): number => 2 * n;",
    });
    expect(output).toBe("2 string main.ts:3\n");
  });

  test("TypeScript that becomes CommonJS gets the default export of each kind of fake", async () => {
    const files = {
      "main.ts": 'import a from "a"; import b from "b"; import c from "c"; console.log(a, b.id, c);',
      "tsconfig.json": '{ "compilerOptions": { "module": "CommonJS" } }',
    };
    const modules = { a: { default: 1 }, b: { id: 2 }, c: writeProgram("export default await 3;") };
    expect(await outputOf(files, { modules })).toBe("1 2 3\n");
  });

  test("the home folder comes from the service's environment", async () => {
    const program = 'import os from "node:os"; console.log(os.homedir());';
    expect(await outputOf(program)).toBe("/nonexistent\n");
    expect(await outputOf(program, { env: { HOME: "/srv/shop" } })).toBe("/srv/shop\n");
  });

  test("what a boot adds to Reflect does not outlive it", async () => {
    expect(await outputOf("globalThis.Reflect.boots ??= []; console.log(Reflect.boots.push(1));")).toBe("1\n");
    expect(Reflect).not.toHaveProperty("boots");
  });

  test("a file that the test has rewritten is compiled again", async () => {
    const file = writeProgram("");
    for (const code of [2, 3]) {
      writeFileSync(file, `process.exit(${code})`);
      await simulateStore({}, async (cluster) => expect(await cluster.run(file).exited()).toBe(code));
    }
  });

  test("random keys, signatures and readings of memory are equal in the two runs of a seed", async () => {
    const program = `import { createECDH, createSign, generateKeyPairSync } from "node:crypto"; import fs from "node:fs";
      console.log(createECDH("prime256v1").generateKeys("hex"), process.platform === "linux" && fs.readFileSync("/proc/self/stat", "utf8"));
      const { privateKey } = await crypto.subtle.generateKey({ name: "ECDSA", namedCurve: "P-256" }, true, ["sign"]);
      console.log(await crypto.subtle.sign({ name: "ECDSA", hash: "SHA-256" }, privateKey, Buffer.from("a")), process.memoryUsage());
      console.log(createSign("sha256").sign(generateKeyPairSync("ec", { namedCurve: "P-256" }).privateKey, "hex"));
      console.time("t"); console.timeEnd("t");`;
    expect(await outputOf(program)).toContain("t: 0.000ms");
  });
});

describe("the network", () => {
  test("a partition cuts the links between programs, but not the test's", async () => {
    const file = web();
    await simulateStore({}, async (cluster) => {
      const [a] = ["a", "b"].map((name) => cluster.run(file, { name }));
      const heal = cluster.partition([a!]);
      cluster.run(file, { name: "late" });
      const from = (name: string, to: string): Promise<unknown> => get(`http://${name}/get?http://${to}/count`);
      const seen = await Promise.all([from("a", "b"), from("late", "a"), from("late", "b"), from("a", "localhost")]);
      expect(seen).toEqual(["TimeoutError", "TimeoutError", 1, 1]);
      heal();
      expect(await from("a", "b")).toBe(2);
    });
  });

  test("chaos cuts them too", async () => {
    const file = web();
    const seen = new Set<unknown>();
    await simulateStore({ seeds: 3 }, async (cluster) => {
      for (const name of ["a", "b"]) cluster.run(file, { name });
      void cluster.chaos(10_000, { faults: ["isolateApp"] });
      for (let i = 0; i < 20; i++, await sleep(500)) seen.add(await get("http://a/get?http://b/count"));
    });
    expect([...seen].filter((answer) => typeof answer !== "number")).toEqual(["TimeoutError"]);
  });

  test("the test and a program of spawn can serve and call, and HTTPS reaches a machine with a domain name", async () => {
    const file = writeProgram(`import https from "node:https";
      https.createServer({ key: "ignored" }, (request, response) =>
        https.get("https://test:8443", (reply) => reply.pipe(response.setHeader("secure", request.socket.encrypted)))).listen(443);`);
    await simulateStore({}, async (cluster) => {
      cluster.run(file, { name: "api.example.com" });
      http.createServer((_, response) => response.end("from the test")).listen(8443);
      const reply = await cluster.spawn(() => fetch("https://api.example.com/")).result;
      expect([await reply.text(), reply.headers.get("secure")]).toEqual(["from the test", "true"]);
    });
  });
});

test("a server of node:tls speaks plain text, and a TLSSocket may wrap a stream in memory", async () => {
  const output = await outputOf(`import tls from "node:tls"; import { PassThrough } from "node:stream";
    new tls.TLSSocket(new PassThrough());
    const server = tls.createServer({ key: "ignored" }, (socket) => socket.end("encrypted " + socket.encrypted)).listen(443);
    tls.connect(443, "localhost").on("data", (data) => console.log(String(data))).on("end", () => server.close());`);
  expect(output).toBe("encrypted true\n");
});

describe("kvraft in a program", () => {
  test("connect leads to the simulated cluster, whatever its address", async () => {
    const file = writeProgram(`import { connect } from "kvraft/server"; import { TimeoutError } from "kvraft";
      const client = connect("db.invalid:7001", { secret: "ignored", timeoutMs: 500 });
      await client.ready();
      console.log((await client.status()).filter(({ status }) => status.groups.kv.role === "leader").length);
      await client.makeClerk().put("from", "the program");
      process.on("SIGUSR2", async () => {
        console.log(await client.clerk.get("a").catch((error) => error instanceof TimeoutError), await client.ready().catch((error) => error.code));
        await client.close();
      });`);
    await simulateStore({}, async (cluster) => {
      const machine = cluster.run(file);
      await sleep(5000);
      expect([await cluster.clerk().get("from"), machine.isOn]).toEqual(["the program", true]);
      cluster.partition([machine]);
      machine.kill("SIGUSR2");
      expect([await machine.exited(), machine.output]).toEqual([0, "1\ntrue UNAVAILABLE\n"]);
    });
  });

  test("a worker of kvraft/queue runs tasks in virtual time, and closes on a signal", async () => {
    const file = writeProgram(`import { connect } from "kvraft/server"; import { openQueue } from "kvraft/queue";
      const client = connect();
      const mail = openQueue(client.clerk, "mail");
      const worker = mail.work(({ data }) => console.log(data));
      await mail.add("later", { delayMs: 60_000 });
      await mail.add("now");
      process.on("SIGTERM", () => worker.close().then(() => client.close()));`);
    await simulateStore({}, async (cluster) => {
      const machine = cluster.run(file);
      await sleep(61_000);
      machine.kill("SIGTERM");
      expect([await machine.exited(), machine.output]).toEqual([0, "now\nlater\n"]);
    });
  });

  test("openStore is in memory, and in virtual time", async () => {
    const program = `import { openStore } from "kvraft/server"; const kv = await openStore();
      console.log(await kv.increment("boots")); await kv.put("a", "1", { ttlMs: 5000 });
      await new Promise((resolve) => setTimeout(resolve, 7000)); console.log(await kv.read("a")); await kv.close();`;
    expect(await outputOf(program)).toBe("1\nnull\n");
  });
});

describe("the exports of kvraft/server", () => {
  const SIMULATED = ["connect", "KvClient", "openStore"];
  const REAL = ["countKeys", "deleteRangeOnCommit", "incrementOnCommit", "listOptions", "parseJSON"];
  /** These need files or sockets, or the results of a call that does. */
  const REFUSED = [
    ["backupFromDirectory", "inspectBackup", "restore", "openStorage"],
    ["startNode", "KvNode", "connectTo", "listen", "PaxosNode", "PaxosClient"],
  ].flat();

  test("each one is simulated, real, or refused on purpose", async () => {
    const server = await import("../../server/index.js");
    const endpoint = { refuse: (what: string) => expect.unreachable(`refused ${what}`) };
    const view = kvraftView("kvraft/server", endpoint, {});
    const errors = Object.keys(server).filter((name) => server[name].prototype instanceof Error);
    expect(Object.keys(server).toSorted()).toEqual([...SIMULATED, ...REAL, ...errors, ...REFUSED].toSorted());
    for (const name of [...REAL, ...errors]) expect(view[name], name).toBe(server[name]);
    for (const name of SIMULATED) expect(view[name], name).not.toBe(server[name]);
    for (const name of REFUSED) expect(() => view[name]()).toThrow(`refused ${name} of kvraft/server`);
  });

  test("the helpers work with a simulated Clerk", async () => {
    const program = `import { connect, countKeys, incrementOnCommit, listOptions, parseJSON } from "kvraft/server";
      const client = connect(); const { clerk } = client;
      await clerk.putJSON("posts/1", { title: "Lamps" });
      await clerk.transaction((tx) => incrementOnCommit(tx, "views", 7));
      const { entries } = await clerk.list("posts/", listOptions({ after: undefined }));
      console.log(parseJSON(entries[0]).title, await countKeys(clerk, "posts/"), await clerk.get("views"));
      await client.close();`;
    expect(await outputOf(program)).toBe("Lamps 1 7\n");
  });
});

describe("what is not simulated", () => {
  test.each([
    'fs.writeFileSync(FILE, "")',
    'await fs.promises.appendFile(FILE, "")',
    'await once(fs.createWriteStream(FILE), "open")',
    'await fs.promises.open(FILE, "w")',
    'fs.readFileSync(FILE, { flag: "a+" })',
    'process.getBuiltinModule("fs").rmSync(FILE)',
    "await fs.promises.copyFile(process.argv[1], FILE)",
    "fs.mkdirSync(FILE, { recursive: true })",
  ])("%s is a warning if it is caught, fails the seed if not, and does not happen", async (code) => {
    const warn = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
    onTestFinished(() => warn.mockRestore());
    const head = 'import fs from "node:fs"; import { once } from "node:events"; const { FILE } = process.env;';
    const file = writeProgram(`${head} process.on("uncaughtException", () => {}); ${code}`);
    const env = { FILE: join(dirname(file), "written") };
    expect(await outputOf(`${head} try { ${code} } catch ({ code }) { console.log(code) }`, { env })).toBe("EROFS\n");
    expect(String(warn.mock.calls)).toContain(`service1 got EROFS for a write in the folder ${dirname(file)}`);
    const failure = await failureOf({}, (cluster) => cluster.run(file, { env }).exited());
    expect(failure.cause).toMatchObject({ code: "NOT_SIMULATED" });
    expect(failure.message).toContain(`a write to the file ${env.FILE}`);
    expect(existsSync(env.FILE)).toBe(false);
  });

  test.each([
    ["a decorator", "const marked = () => {}; @marked export class Service {}"],
    ["a decorator", "export class Service { constructor(@Inject() db: object) {} }"],
    ["another block of a namespace", "namespace A { export const max = 3 } namespace A { console.log(max) }"],
    ["a decorator", "namespace A { export const max = 3 } @marked class Service {}"],
    ['the alias "@/word"', 'import "@/word";'],
    ['the alias "word"', 'import "word";'],
    ["JSX", 'import "./page";'],
    ["a tracing agent", 'require("module").prototype.require = () => {};'],
    ["a tracing agent", 'require("module").Module.prototype.require = () => {};'],
    ["a tracing agent", 'require("module").register("./word.js");'],
    ["the hook _resolveFilename", 'require("module")._resolveFilename = () => "./word"; require("~/word");'],
  ])("%s gets the advice to run the build: %s", async (what, code) => {
    const file = writeProgram({
      "main.ts": code,
      "word.js": "",
      "page.tsx": "export default <p />;",
      "tsconfig.json": '{ "compilerOptions": { "target": "ES2020", "baseUrl": ".", "paths": { "@/*": ["./*"] } } }',
    });
    const { cause, message } = await failureOf({}, (cluster) => cluster.run(file).exited());
    expect(cause).toMatchObject({ code: "NOT_SIMULATED", message: expect.stringContaining(what) });
    expect(message).toContain("run your build");
  });

  test.each([
    ['require("child_process").execFileSync("touch", [FILE])', '"node:child_process": fake'],
    ['new (require("worker_threads").Worker)("", { eval: true })', "Worker of node:worker_threads"],
    ['require("net").createServer().listen(FILE)', "the Unix socket"],
    ['new BroadcastChannel("all")', "the global BroadcastChannel"],
    ['require("dgram").createSocket("udp4")', "createSocket of node:dgram"],
    ['await require("kvraft/server").openStore({ dataDir: FILE })', "a dataDir in openStore"],
    ['await require("kvraft/server").startNode({ dataDir: FILE })', "startNode of kvraft/server"],
    ['require("kvraft/server").connect().users', "client.users"],
    ['require("pg").connect()', "the package pg uses a database at db:5432, which is not simulated; replace"],
  ])("%s fails the seed although it is caught, and does not happen", async (code, message) => {
    const file = writeProgram({
      "main.mjs": `import fs from "node:fs"; import { once } from "node:events"; import { createRequire } from "node:module";
        const require = createRequire(import.meta.url); const { FILE } = process.env; try { ${code} } catch {}`,
      "node_modules/pg/index.js": 'exports.connect = () => require("net").connect(5432, "db");',
    });
    const FILE = join(dirname(file), "written");
    const failure = await failureOf({}, (cluster) => cluster.run(file, { name: "app", env: { FILE } }).exited());
    expect(failure.cause).toMatchObject({ code: "NOT_SIMULATED" });
    expect(failure.message).toMatch(new RegExp(`^seed ${SEED} failed in app`));
    expect(failure.message).toContain(message);
    expect(existsSync(FILE)).toBe(false);
  });

  test("an addon is refused, but a library may do without it", async () => {
    const files = { "node_modules/lite/index.js": 'require("./lite.node")', "node_modules/lite/lite.node": "" };
    expect(
      await outputOf({ "a.cjs": 'try { require("lite") } catch ({ code }) { console.log(code) }', ...files }),
    ).toBe("NOT_SIMULATED\n");
    const file = writeProgram({ "a.mjs": 'import "lite"', ...files });
    expect((await failureOf({}, (cluster) => cluster.run(file).exited())).message).toContain('{ "lite": fake }');
  });

  test("modules replaces a package, a built-in or a file", async () => {
    const directory = dirname(
      writeProgram({
        "main.mjs": `import pg, { query } from "pg"; import { execSync } from "child_process"; import mail from "./mail.mjs";
          import required from "./old.cjs"; console.log(pg.query(), query(), execSync(), mail, required);`,
        "old.cjs": 'module.exports = require("pg").query();',
        "mail.mjs": 'export default "real";',
        "fake.mjs": 'import real from "./mail.mjs"; export default "wraps " + real;',
      }),
    );
    const modules = {
      pg: { query: () => "row" },
      "node:child_process": { execSync: () => "ran" },
      [join(directory, "mail.mjs")]: join(directory, "fake.mjs"),
    };
    await simulateStore({}, async (cluster) => {
      const machine = cluster.run(join(directory, "main.mjs"), { modules });
      await machine.exited();
      expect(machine.output).toBe("row row ran wraps real row\n");
    });
  });

  test.each<[string, (cluster: SimulatedCluster, file: string) => unknown]>([
    ["there is no file", ({ run }) => run("absent.mjs")],
    ["a path or a file URL", ({ run }) => run((() => {}) as never)],
    ["a host name", ({ run }, file) => run(file, { name: "web 1" })],
    ["named A already", ({ run }, file) => [run(file, { name: "a" }), run(file, { name: "A" })]],
    ["env.PORT", ({ run }, file) => run(file, { env: { PORT: {} as never } })],
    ["the module's exports", ({ run }, file) => run(file, { modules: { pg: null as never } })],
    ["envs", ({ run }, file) => run(file, { envs: {} } as never)],
    ["the signal", ({ run }, file) => run(file).kill("TERM")],
  ])("a wrong argument says: %s", async (message, call) => {
    const file = writeProgram("");
    const { cause } = await failureOf({}, (cluster) => call(cluster, file));
    expect(cause).toMatchObject({ code: "INVALID_ARGUMENT", message: expect.stringContaining(message) });
  });
});

describe("a failure", () => {
  test.each([
    "throw new Error('boom')",
    "await 0; throw new Error('boom')",
    "setTimeout(() => { throw new Error('boom') })",
    "Promise.reject(new Error('boom'))",
    "process.on('uncaughtException', () => { throw new Error('boom') }); Promise.reject(1)",
  ])("an uncaught error fails the seed: %s", async (code) => {
    const file = writeProgram(code);
    const { message } = await failureOf({}, (cluster) => cluster.run(file, { name: "app" }).exited());
    expect(message).toMatch(
      new RegExp(String.raw`^seed ${SEED} failed in app at [\d.]+ s: Error: boom\n[^]*main.mjs:1:`),
    );
  });

  test("listening rejects if the program exits instead", async () => {
    const file = writeProgram("");
    const failure = await failureOf({}, (cluster) => cluster.run(file).listening());
    expect(failure.cause).toMatchObject({ code: "PROCESS_EXITED" });
  });

  test("it lists the test's faults with their lengths, and its page has the items of follow", async () => {
    const failure = await failureOf({}, async (cluster) => {
      const clerk = cluster.clerk();
      for await (const _ of clerk.follow("a/")) break;
      cluster.machine(0).pause();
      await sleep(500);
      cluster.machine(0).resume();
      cluster.machine(1).crash();
      throw new Error("failed");
    });
    expect(failure.message).toContain("server 0 is paused, for 0.500 s (by the test)");
    expect(failure.message).toContain("server 1 crashes, until the end (by the test)");
    expect(recordOf(failure).texts.join()).toContain("no change (revision");
  });

  test("a syntax error names its file", async () => {
    const file = writeProgram("\nlet let;");
    expect((await failureOf({}, (cluster) => cluster.run(file).exited())).message).toMatch(
      /SyntaxError: .*main.mjs.*\(2:4\)/,
    );
  });

  test("it prints the last output, and its page has the requests, the output and the exits", async () => {
    const file = web();
    const failure = await failureOf({}, async (cluster) => {
      const machine = cluster.run(file, { name: "web" });
      for (let i = 0; i < 9; i++) await get("http://web/count");
      await get("http://web/exit");
      machine.start();
      await machine.listening();
      machine.kill();
      await machine.exited();
      throw new Error("wrong");
    });
    expect(failure.message).toContain(`The last output of web:\n${"  closed /count\n".repeat(4)}\nFaults:`);
    expect(failure.message).toContain("web gets SIGTERM (by the test)");
    const record = JSON.stringify(recordOf(failure));
    for (const shown of [
      "GET web:80/count",
      '"GET /exit',
      "ECONNRESET",
      "closed /count",
      "exits with code 7",
      "gets SIGTERM",
    ]) {
      expect(record).toContain(shown);
    }
  });

  test("it prints the last output of spawn too, and leaves the console as it was", async () => {
    const { debug } = console;
    const { message } = await failureOf({}, async ({ spawn }) => {
      await spawn(() => console.debug("%d jobs", 3), { name: "worker" }).result;
      throw new Error("wrong");
    });
    expect(message).toContain("The last output of worker:\n  3 jobs\n");
    expect(console.debug).toBe(debug);
  });

  test("a timeout names the requests and the waits", async () => {
    const file = web();
    const { message } = await failureOf({ limitMs: 2000 }, async (cluster) => {
      const machine = cluster.run(file, { name: "web" });
      await machine.listening();
      machine.pause();
      await Promise.all([get("http://web/count"), machine.exited()]);
    });
    expect(message).toMatch(/waits for the exit of web\n.*test waits in GET web:80\/count/);
  });

  test.each(["console.log(next())", "fetch('http://localhost', { method: 'POST', body: next() })"])(
    "bytes that differ between two runs are NOT_DETERMINISTIC: %s",
    async (code) => {
      const file = writeProgram(
        `import { next } from "leak"; import http from "node:http"; http.createServer().listen(80); ${code}`,
      );
      let count = 0;
      const body = (cluster: SimulatedCluster): Promise<void> => {
        cluster.run(file, { modules: { leak: { next: () => String(count++) } } });
        return sleep(100);
      };
      const failure = await failureOf({}, body);
      expect(failure.code).toBe("NOT_DETERMINISTIC");
      expect(failure.message).toMatch(/service1: ".*0(\\n)?"\n.*service1: ".*1(\\n)?"/);
    },
  );
});

test.each(['"./awaited.ts"', '"only-import"'])(
  "sources that only Node itself can run may import %s",
  async (specifier) => {
    const file = writeProgram({
      "main.ts": `import { one } from ${specifier}; console.log(one);`,
      "awaited.ts": "export const one: number = await 1;",
      "node_modules/only-import/package.json": '{ "exports": { "import": "./index.mjs" } }',
      "node_modules/only-import/index.mjs": "export const one = 1;",
      "tsconfig.json": '{ "compilerOptions": { "module": "nodenext" } }',
    });
    await simulateStore({ seeds: 1 }, async (cluster) => {
      const service = cluster.run(file);
      await service.exited();
      expect(service.output).toBe("1\n");
    });
  },
);
