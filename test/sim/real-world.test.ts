// @module-tag slow
// Simulated code reaches neither the files and sockets of the real world, nor the test's process.
import { execFile, execFileSync } from "node:child_process";
import { createSocket } from "node:dgram";
import dns from "node:dns";
import { EventEmitter, once } from "node:events";
import fs from "node:fs";
import http from "node:http";
import net from "node:net";
import { join } from "node:path";
import { PassThrough } from "node:stream";
import { promisify } from "node:util";
import { Worker } from "node:worker_threads";

import { describe, expect, onTestFinished, test, vi } from "vitest";

import { connect, openStore, startNode } from "../../server/index.js";
import { simulate, startCluster, type SimRuntime } from "../../sim/index.js";
import { SEED } from "../harness/runner/depth.js";
import { simulateStore } from "../harness/sim/simulate-store.js";
import { failureOf, sleep, temporaryDirectory } from "../testing/helpers.js";

const virtually = <T>(main: (runtime: SimRuntime) => Promise<T>) => simulate({ seed: SEED, globals: "virtual" }, main);

function warnings(): string[] {
  const heard: string[] = [];
  const spy = vi.spyOn(process, "emitWarning").mockImplementation((text) => void heard.push(String(text)));
  onTestFinished(() => spy.mockRestore());
  return heard;
}

/** Real things that were opened before the run. `traces` returns what has reached them. */
async function openWorld() {
  const directory = temporaryDirectory();
  const file = join(directory, "escaped");
  const handle = await fs.promises.open(join(directory, "open"), "w");
  const stream = fs.createWriteStream(join(directory, "open"), { flags: "a" });
  const store = await openStore();
  const received: string[] = [];
  const server = net.createServer((peer) => {
    received.push("connection");
    peer.on("data", (data) => received.push(String(data))).on("end", () => server.emit("ended"));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const { port } = server.address() as net.AddressInfo;
  const socket = net.connect(port, "127.0.0.1");
  await Promise.all([once(socket, "connect"), once(server, "connection")]);
  received.length = 0;
  async function traces() {
    await sleep(20);
    await once(server, "ended", void socket.end("still usable"));
    const { entries } = await store.list("");
    await Promise.all([
      store.close(),
      handle.close(),
      once(stream.end(), "close"),
      promisify(server.close).call(server),
    ]);
    const files = fs
      .readdirSync(directory)
      .filter((name) => name !== "open" || fs.statSync(join(directory, name)).size);
    return [...files, ...received, ...entries];
  }
  return { file, handle, stream, store, port, socket, traces };
}

const writing = (file: string): string => `require("node:fs").writeFileSync(${JSON.stringify(file)}, "")`;

const ESCAPES: Record<string, (world: Awaited<ReturnType<typeof openWorld>>) => unknown> = {
  "a file, with a promise": ({ file }) => fs.promises.writeFile(file, "x"),
  "a file, with a callback": ({ file }) => fs.mkdir(file, () => {}),
  "a file, with a stream": ({ file }) => fs.createWriteStream(file).end("x"),
  "an open file": ({ handle }) => handle.write("x"),
  "an open descriptor": ({ handle }) => fs.write(handle.fd, "x", () => {}),
  "an open stream": ({ stream }) => stream.write("x"),
  fetch: ({ port }) => fetch(`http://127.0.0.1:${port}/`),
  "a new socket": ({ port }) => net.connect(port, "127.0.0.1").write("x"),
  "an open socket": ({ socket }) => socket.write("x"),
  "the end of an open socket": ({ socket }) => socket.end(),
  "an HTTP request": ({ port }) => http.get({ host: "127.0.0.1", port, agent: false }),
  "a listener": () => net.createServer().listen(0, "127.0.0.1"),
  "a datagram": ({ port }) => createSocket("udp4").send("x", port, "127.0.0.1"),
  "a lookup": () => dns.promises.lookup("localhost"),
  "a process": ({ file }) => execFile(process.execPath, ["-e", writing(file)]),
  "a thread": ({ file }) => new Worker(writing(file), { eval: true }),
  "a new client": ({ port }) => connect(`127.0.0.1:${port}`).clerk.put("k", "x"),
  "a new node": ({ file, port }) => startNode({ nodes: [{ id: 1, host: "127.0.0.1", port }], myid: 1, dataDir: file }),
  "an open store": ({ store }) => store.put("k", "x"),
};

describe.each(Object.entries(ESCAPES))("%s", (_, escape) => {
  test("fails the run, and does not happen", async () => {
    const world = await openWorld();
    const run = virtually(async () => {
      void escape(world);
      await sleep(1000);
    });
    await expect(run).rejects.toMatchObject({ code: "NOT_DETERMINISTIC" });
    expect(await world.traces()).toEqual(["still usable"]);
  });

  test("does not happen after the run has ended, and causes one warning", async () => {
    const heard = warnings();
    const world = await openWorld();
    let wake = (): void => {};
    const woken = new Promise<void>((resolve) => (wake = resolve));
    await virtually(async () => void woken.then(() => escape(world)));
    wake();
    expect(await world.traces()).toEqual(["still usable"]);
    expect(heard).toEqual([expect.stringMatching(`^seed ${SEED} had already passed, but then .* real I/O`)]);
  });
});

test("a loop that retries real I/O at once does not keep the run from failing", async () => {
  const run = virtually(async () => {
    for (;;) await fs.promises.readFile(import.meta.filename).catch(() => {});
  });
  await expect(run).rejects.toThrow(/real I\/O on a file in .*real-world/);
});

class FakeSocket extends net.Socket {
  override get remoteAddress(): string {
    return "10.0.0.1";
  }

  override _write(_chunk: unknown, _encoding: unknown, done: () => void): void {
    done();
  }
}

test("synchronous calls, output, mocks and HTTP in memory work", async () => {
  const file = join(temporaryDirectory(), "file");
  onTestFinished(() => void vi.restoreAllMocks());
  vi.spyOn(fs.promises, "readFile").mockResolvedValue("mocked");
  await virtually(async () => {
    fs.writeFileSync(file, execFileSync(process.execPath, ["--version"]));
    expect(await fs.promises.readFile(file)).toBe("mocked");
    for (const descriptor of [1, 2]) {
      expect(await promisify(fs.write)(descriptor, "")).toMatchObject({ bytesWritten: 0 });
    }
    process.stdout.write("");
    expect(await new Promise((resolve) => new FakeSocket().write("x", () => resolve("written")))).toBe("written");
    const wire = new PassThrough();
    const response = new http.ServerResponse({ method: "GET", httpVersionMajor: 1, httpVersionMinor: 1 } as never);
    response.assignSocket(wire as never);
    response.end("hello");
    expect(String(wire.read())).toMatch(/Date: Tue, 01 Jan 2030 00:00:00 GMT[^]*hello/);
  });
  expect(fs.readFileSync(file, "utf8")).toContain(process.version);
});

test("fetch works with a data: URL and with a mock dispatcher", async () => {
  const mocked = new Error("mocked");
  class MockAgent {
    dispatch(): never {
      throw mocked;
    }
  }
  // Node loads `fetch` on its first use, which must not happen in the run.
  await fetch("data:,");
  await virtually(async () => {
    expect(await (await fetch("data:,hello")).text()).toBe("hello");
    const options = { dispatcher: new MockAgent() as never };
    await expect(fetch("http://mock.invalid/", options)).rejects.toMatchObject({ cause: mocked });
  });
});

describe("process.exit", () => {
  test.each<[string, (exit: () => never) => unknown]>([
    ["at once", (exit) => exit()],
    ["in a timer", (exit) => setTimeout(exit, 10)],
    ["in a tick", (exit) => process.nextTick(exit)],
    ["in a promise", (exit) => void sleep(10).then(exit)],
    [
      "before a handler that exits with 1",
      (exit) =>
        void sleep(10)
          .then(exit)
          .catch(() => process.exit(1)),
    ],
    [
      "before a handler that throws",
      (exit) =>
        void sleep(10)
          .then(exit)
          .catch(() => Promise.reject(new Error("late"))),
    ],
  ])("%s ends only its machine, and fails the run unless its code is 0", async (_, end) => {
    const exitWith = (code: number) =>
      virtually(async (runtime) => {
        let ticks = 0;
        const run = (): void => {
          setInterval(() => ticks++, 100);
          end(() => process.exit(code));
        };
        const machine = startCluster(runtime, { servers: 1, run }).machine(0);
        await sleep(1000);
        return { isOn: machine.isOn, ticks };
      });
    expect(await exitWith(0)).toEqual({ isOn: false, ticks: 0 });
    await expect(exitWith(3)).rejects.toMatchObject({
      code: "PROCESS_EXITED",
      message: expect.stringContaining("code 3"),
    });
  });

  test("with 0 ends a program, which can start again", () =>
    simulateStore({}, async (cluster) => {
      const program = cluster.spawn((clerk) => clerk.increment("starts").then(() => process.exit(0)));
      expect([await program.result, program.isOn]).toEqual([undefined, false]);
      program.start();
      await sleep(1000);
      expect(await cluster.clerk().get("starts")).toBe("2");
    }));

  test("takes its code from exitCode, which the test's process does not keep", async () => {
    const before = process.exitCode;
    const migrate = (): never => {
      process.exitCode = 2;
      return process.exit();
    };
    const { message } = await failureOf({}, (cluster) => cluster.spawn(migrate, { name: "migration" }).result);
    expect(message).toMatch(/failed in migration .* exited with code 2/);
    expect(process.exitCode).toBe(before);
  });

  test("in the body fails the seed, even with 0 and if the body catches it", async () => {
    const error = await failureOf({}, () => expect(() => process.exit(0)).toThrow());
    expect(error.cause).toMatchObject({ code: "PROCESS_EXITED" });
  });
});

const ORIGINAL = { exit: Reflect.get(process, "exit"), kill: Reflect.get(process, "kill") };

/**
 * Puts a function in the place of one of `process` until the test ends, as vitest does between files and signal-exit at
 * any time.
 */
function replaceInProcess(name: string, replacement: unknown): void {
  const before = Reflect.get(process, name);
  Reflect.set(process, name, replacement);
  onTestFinished(() => void Reflect.set(process, name, before));
}

describe("a function of process that was replaced after a run", () => {
  test.each(["exit", "kill"])("%s, replaced by a stub, gets its calls", async (name) => {
    await virtually(async () => {});
    const calls: unknown[] = [];
    replaceInProcess(name, (...args: unknown[]) => calls.push(args));
    const end = () => (name === "exit" ? process.exit(143) : process.kill(process.pid, "SIGUSR2"));
    await virtually(async () => end());
    expect(calls).toEqual([name === "exit" ? [143] : [process.pid, "SIGUSR2"]]);
  });

  test.each(["exit", "kill"])("%s, put back by the runner, still ends only the machine", async (name) => {
    await virtually(async () => {});
    replaceInProcess(name, ORIGINAL[name]);
    const end = () => (name === "exit" ? process.exit(143) : process.kill(process.pid, "SIGUSR2"));
    const { message } = await failureOf({}, (cluster) => cluster.spawn(end).result);
    expect(message).toContain("exited with code 14");
  });

  test.each([
    ["Node's own", () => EventEmitter.prototype.emit],
    ["one that calls the simulator's", () => process.emit.bind(process)],
  ])("emit, replaced by %s, reaches each listener once", async (_, replacement) => {
    await virtually(async () => {});
    replaceInProcess("emit", replacement());
    await simulateStore({}, async (cluster) => {
      let heard = 0;
      cluster.spawn(() => void process.on("SIGUSR2", () => heard++));
      process.emit("SIGUSR2");
      expect(heard).toBe(1);
    });
  });

  test("off, replaced by one that calls the simulator's, removes one listener", async () => {
    await virtually(async () => {});
    replaceInProcess("off", process.off.bind(process));
    await virtually(async () => {
      const listener = (): void => {};
      process.on("SIGUSR2", listener).on("SIGUSR2", listener).off("SIGUSR2", listener);
      expect(process.listenerCount("SIGUSR2")).toBe(1);
    });
  });

  test("emit works after a spy from inside a run was restored outside", async () => {
    replaceInProcess("emit", process.emit);
    const spy = await virtually(async () => ({ made: vi.spyOn(process, "emit") }));
    spy.made.mockRestore();
    expect(await virtually(async () => process.emit("SIGUSR2"))).toBe(false);
  });
});

describe("signals", () => {
  test("a listener belongs to its boot, and process.emit reaches each one that lives", async () => {
    const before = process.listenerCount("SIGTERM");
    await simulateStore({ seeds: 2 }, async (cluster) => {
      const heard: number[] = [];
      const programs = [0, 1, 2].map((i) =>
        cluster.spawn(() => {
          const removed = (): number => heard.push(-1);
          process.on("SIGTERM", removed).off("SIGTERM", removed);
          process.once("SIGTERM", () => {
            heard.push(i);
            process.exit(0);
          });
          expect(process.listenerCount("SIGTERM")).toBe(1);
        }),
      );
      programs[0]!.crash();
      programs[1]!.crash();
      programs[1]!.start();
      expect(process.emit("SIGTERM")).toBe(true);
      expect([heard, programs.map(({ isOn }) => isOn)]).toEqual([
        [2, 1],
        [false, false, false],
      ]);
    });
    expect(process.listenerCount("SIGTERM")).toBe(before);
  });

  test("a listener from before the run can pass a signal on as another", async () => {
    const passOn = (): boolean => process.emit("SIGUSR2");
    process.on("SIGWINCH", passOn);
    onTestFinished(() => void process.off("SIGWINCH", passOn));
    await virtually(async () => {
      let heard = 0;
      process.on("SIGUSR2", () => heard++).emit("SIGWINCH");
      expect(heard).toBe(1);
    });
  });

  test("a listener from before the run cannot end the test's process", async () => {
    const shutDown = (): never => process.exit(0);
    process.on("SIGHUP", shutDown);
    onTestFinished(() => void process.off("SIGHUP", shutDown));
    await simulateStore({}, async (cluster) => {
      const program = cluster.spawn(() => process.kill(process.pid, "SIGHUP"));
      await sleep(10);
      expect(program.isOn).toBe(false);
    });
  });

  test("a program that signals its own process reaches its listener, or dies", async () => {
    // A listener that an earlier test file has left in this process would count as the program's.
    const others = process.listeners("SIGHUP");
    process.removeAllListeners("SIGHUP");
    onTestFinished(() => others.forEach((listener) => process.on("SIGHUP", listener)));
    const { message } = await failureOf({}, async (cluster) => {
      const program = cluster.spawn(() => {
        process.once("SIGHUP", () => process.kill(process.pid, "SIGHUP"));
        process.kill(process.pid, "SIGHUP");
      });
      expect(program.isOn).toBe(true);
      await sleep(10);
    });
    expect(message).toContain("exited with code 129");
  });
});
