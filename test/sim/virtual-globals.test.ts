import { AsyncLocalStorage } from "node:async_hooks";
import nodeCrypto from "node:crypto";
import { readFile } from "node:fs/promises";
import nodeTimers from "node:timers";
import timersPromises from "node:timers/promises";
import { promisify } from "node:util";
import { gzip, gzipSync } from "node:zlib";

import { describe, expect, onTestFinished, test, vi } from "vitest";

import { makeService } from "../../labrpc/index.js";
import { realFunction, realRuntime } from "../../runtime/index.js";
import { installStubsEarly, simulate, startCluster, type SimRuntime } from "../../sim/internal.js";
import { SEED } from "../harness/runner/depth.js";

const virtually = <T>(main: (runtime: SimRuntime) => Promise<T>, seed = SEED) =>
  simulate({ seed, globals: "virtual" }, main);
const sleep = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms));
const HOUR = 3_600_000;

describe("timers", () => {
  test.each<[string, number, () => Promise<unknown>]>([
    ["setTimeout", HOUR, () => sleep(HOUR)],
    ["a delay of 0", 1, () => sleep(0)],
    ["a delay that is too long", 1, () => sleep(2 ** 31)],
    ["setImmediate", 0, () => new Promise((resolve) => setImmediate(resolve))],
    ["node:timers", HOUR, () => new Promise((resolve) => nodeTimers.setTimeout(resolve, HOUR).unref())],
    ["node:timers/promises", HOUR, () => timersPromises.setTimeout(HOUR)],
    ["its setImmediate", 0, () => timersPromises.setImmediate()],
    ["its setInterval", HOUR, () => timersPromises.setInterval(HOUR)[Symbol.asyncIterator]().next()],
    ["scheduler.wait", HOUR, () => timersPromises.scheduler.wait(HOUR)],
    ["scheduler.yield", 0, () => timersPromises.scheduler.yield()],
    ["promisify", HOUR, () => promisify(setTimeout)(HOUR)],
    [
      "AbortSignal.timeout",
      5,
      () => new Promise((resolve) => AbortSignal.timeout(5).addEventListener("abort", resolve)),
    ],
  ])("%s waits %i ms of virtual time", (_name, ms, wait) =>
    virtually(async ({ clock }) => {
      await wait();
      expect(clock.now()).toBe(ms);
    }),
  );

  test("can be cleared and refreshed, and pass their arguments", () =>
    virtually(async ({ clock }) => {
      const fired: string[] = [];
      const note = (name: string) => fired.push(`${name} ${clock.now()}`);
      clearTimeout(setTimeout(note, 1, "cleared"));
      clearTimeout(Number(setTimeout(note, 1, "cleared by number")));
      clearImmediate(setImmediate(note, "cleared"));
      const interval = setInterval(note, 10, "interval");
      const timeout = setTimeout(note, 30, "timeout");
      await sleep(25);
      clearInterval(interval);
      timeout.refresh();
      await sleep(75);
      timeout.refresh();
      await sleep(100);
      expect(fired).toEqual(["interval 10", "interval 20", "timeout 55", "timeout 130"]);
      expect([timeout.unref().hasRef(), timeout.ref().hasRef()]).toEqual([false, true]);
    }));

  test("an aborted wait rejects as Node's does", () =>
    virtually(async () => {
      const error = await timersPromises.setTimeout(HOUR, 0, { signal: AbortSignal.timeout(5) }).catch((each) => each);
      expect([error.name, error.code, error.cause.name]).toEqual(["AbortError", "ABORT_ERR", "TimeoutError"]);
    }));

  test("a job that yields for each row takes little time, but a loop that polls still ends", { tags: "slow" }, () =>
    virtually(async ({ clock }) => {
      for (let row = 0; row < 20_000; row++) await timersPromises.setImmediate();
      expect(clock.now()).toBeLessThan(500);
      let turns = 0;
      for (; clock.now() < 2000; turns++) await timersPromises.setImmediate();
      expect(turns).toBeLessThan(25_000);
    }),
  );

  test("keep the program's own async context", () =>
    virtually(async () => {
      const request = new AsyncLocalStorage();
      const seen = await new Promise((resolve) =>
        request.run(7, () => setTimeout(() => resolve(request.getStore()), 1)),
      );
      request.disable();
      expect(seen).toBe(7);
    }));
});

test("every clock follows virtual time", () =>
  virtually(async (runtime) => {
    const read = () => [
      Date.now(),
      +new Date(),
      performance.now(),
      process.uptime() * 1000,
      Number(process.hrtime.bigint()) / 1e6,
    ];
    const before = read();
    const start = process.hrtime();
    await sleep(HOUR);
    expect(read()).toEqual(before.map((ms) => ms + HOUR));
    expect(process.hrtime(start)).toEqual([3600, 0]);
    expect(new Date().toISOString()).toBe("2030-01-01T01:00:00.000Z");
    expect(new Date().constructor).toBe(Date);
    expect([performance.timeOrigin + performance.now(), runtime.timeOfDay()]).toEqual([Date.now(), Date.now()]);
    expect(() => console.log("expected output: written under virtual globals")).not.toThrow();
  }));

test.each<[string, () => unknown]>([
  ["Math.random", () => Math.random()],
  ["randomUUID", () => crypto.randomUUID() + nodeCrypto.randomUUID()],
  ["getRandomValues", () => nodeCrypto.getRandomValues(new Uint32Array(2))],
  ["randomBytes", () => nodeCrypto.randomBytes(8).toString("hex")],
  ["randomBytes with a callback", () => promisify(nodeCrypto.randomBytes)(8)],
  ["randomInt", () => nodeCrypto.randomInt(2 ** 40)],
  ["randomFill", () => promisify(nodeCrypto.randomFill)(new Uint8Array(9), 1)],
])("%s depends on the seed alone", async (_name, draw) => {
  const [first, again, other] = await Promise.all([1, 1, 2].map((seed) => virtually(async () => draw(), seed)));
  expect(again).toEqual(first);
  expect(other).not.toEqual(first);
});

test.each(["run", "a handler", "a timer of the process"])(
  "timers set in %s pause, drift and die with their machine",
  (place) =>
    virtually(async (runtime) => {
      const ticks = [0, 0, 0, 0];
      const cluster = startCluster(runtime, {
        servers: 4,
        run: async (boot) => {
          const Start = async () => {
            await Promise.resolve();
            setInterval(() => ticks[boot.me]++, 1000);
            return {};
          };
          if (place === "run") {
            await Start();
          } else if (place === "a handler") {
            boot.serve(makeService("Ticks", { Start }));
          } else {
            boot.clock.setTimeout(Start, 1);
          }
        },
      });
      await Promise.all(cluster.clientEnds(0).map((end) => end.call("Ticks.Start", {})));
      cluster.machine(1).pause();
      cluster.machine(2).clock.change(2, 0);
      cluster.machine(3).crash(false);
      await sleep(10_100);
      expect(ticks).toEqual([10, 0, 20, 0]);
      cluster.machine(1).resume();
      await sleep(1);
      expect(ticks[1]).toBe(1);
    }),
);

test("a machine's Date follows a backward jump, and its monotonic clock does not", () =>
  virtually(async (runtime) => {
    const Read = () => [Date.now(), performance.now()];
    const cluster = startCluster(runtime, { servers: 1, run: (boot) => boot.serve(makeService("Clock", { Read })) });
    const read = () => cluster.clientEnds(0)[0].call<number[]>("Clock.Read", {});
    const [date, uptime] = await read();
    cluster.machine(0).clock.change(1, -HOUR);
    expect(await read()).toEqual([expect.closeTo(date - HOUR, -2), uptime]);
  }));

test("the real runtime stays real, and so do the globals outside the run", async () => {
  const sample = async () => {
    const real = realRuntime();
    return { drawn: real.random.next(), bytes: real.randomBytes(5000), time: real.timeOfDay() };
  };
  const before = Date.now();
  const first = await virtually(sample);
  const second = await virtually(sample);
  expect(second.drawn).not.toBe(first.drawn);
  expect(second.bytes).not.toEqual(first.bytes);
  const times = [first.time];
  const pace = { everyMs: HOUR, pause: async () => void times.push(Date.now()) };
  await simulate({ seed: SEED, globals: "virtual", pace }, () => sleep(HOUR + 1));
  expect(times.filter((time) => time >= before && time <= Date.now())).toHaveLength(2);
});

test("a function that is saved after the early stubs is virtual only under virtual globals", async () => {
  installStubsEarly();
  const saved = { setTimeout, now: Date.now, sleep: promisify(setTimeout), bigint: process.hrtime.bigint };
  await virtually(async ({ clock }) => {
    await new Promise((resolve) => saved.setTimeout(resolve, HOUR));
    await saved.sleep(HOUR);
    expect([clock.now(), saved.now(), saved.bigint()]).toEqual([2 * HOUR, Date.now(), process.hrtime.bigint()]);
  });
  const before = Date.now();
  expect(await simulate({ seed: SEED }, async () => saved.now())).toBeGreaterThanOrEqual(before);
  await saved.sleep(1);
});

test("spies on the early stubs keep working", async () => {
  installStubsEarly();
  onTestFinished(() => void vi.restoreAllMocks());
  vi.spyOn(Date, "now").mockReturnValue(5);
  vi.spyOn(globalThis, "clearTimeout");
  expect(realRuntime().timeOfDay()).toBe(5);
  await virtually(async () => clearTimeout(undefined));
});

describe("real work fails the run", () => {
  const realSetTimeout = realFunction(setTimeout);

  test.each<[string, () => unknown, RegExp]>([
    ["a file", () => readFile(import.meta.filename), /real I\/O on a file in .*virtual-globals/],
    ["a saved timer", () => realSetTimeout(() => {}, 1), /a real timer.*import kvraft\/testing/],
    ["zlib", () => gzip("text", () => {}), /thread pool/],
    ["Web Crypto", () => crypto.subtle.digest("SHA-256", new Uint8Array(1)), /thread pool/],
    ["hkdf", () => nodeCrypto.hkdf("sha256", "a", "b", "c", 8, () => {}), /thread pool/],
    ["generateKey", () => nodeCrypto.generateKey("hmac", { length: 64 }, () => {}), /thread pool/],
    ["vi.waitFor", () => vi.waitFor(() => expect.unreachable(), 1).catch(() => {}), /a real timer.*vi\.waitFor/],
  ])("%s", async (_name, start, message) => {
    const run = virtually(async () => {
      void start();
      await sleep(HOUR);
    });
    await expect(run).rejects.toMatchObject({ code: "NOT_DETERMINISTIC", message: expect.stringMatching(message) });
  });

  test("but the synchronous forms do not", () =>
    virtually(async () => {
      expect([gzipSync("text").length > 0, nodeCrypto.pbkdf2Sync("a", "b", 1, 8, "sha256").length]).toEqual([true, 8]);
      expect(nodeCrypto.hkdfSync("sha256", "a", "b", "c", 8).byteLength).toBe(8);
      expect(nodeCrypto.generateKeySync("hmac", { length: 64 }).type).toBe("secret");
    }));
});

test("an unknown mode is refused", () =>
  expect(simulate({ seed: SEED, globals: "fake" as never }, async () => {})).rejects.toThrow(
    '"strict" or "virtual", not fake',
  ));

test("a clock drifts without a jump", async () => {
  await virtually(async (runtime) => {
    const { clock } = startCluster(runtime, { servers: 1, run() {} }).machines[0]!;
    clock.change(2);
    await sleep(500);
    expect(clock.now()).toBe(1000);
  });
});
