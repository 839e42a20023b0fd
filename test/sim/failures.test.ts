// @module-tag quick

// Nothing in a simulation fails in silence.
import { Readable } from "node:stream";

import pRetry from "p-retry";
import { describe, expect, onTestFinished, test, vi } from "vitest";

import { makeClerk } from "../../kvraft/index.js";
import { makeService } from "../../labrpc/index.js";
import { simulate, startCluster, type SimRuntime } from "../../sim/index.js";
import { SEED } from "../harness/runner/depth.js";

function warnings(): string[] {
  const heard: string[] = [];
  const spy = vi.spyOn(process, "emitWarning").mockImplementation((text) => void heard.push(String(text)));
  onTestFinished(() => spy.mockRestore());
  return heard;
}

describe.each(["strict", "virtual"] as const)("with %s globals", (globals) => {
  test("streams and ticks take no time", () =>
    simulate({ seed: SEED, globals }, async ({ clock }) => {
      clock.setTimeout(() => {}, 30_000);
      expect(await Readable.from([1, 2, 3]).toArray()).toEqual([1, 2, 3]);
      for (let i = 0; i < 5000; i++) await new Promise((resolve) => process.nextTick(resolve));
      expect(clock.now()).toBe(0);
    }));

  test.each<[string, (raise: () => never, runtime: SimRuntime) => unknown]>([
    ["a promise", (raise) => Promise.resolve().then(raise)],
    ["a tick", (raise) => process.nextTick(raise)],
    ["three ticks", (raise) => [1, 2, 3].map(() => process.nextTick(raise))],
    ["a microtask", (raise) => queueMicrotask(raise)],
    ["an async server", (raise, runtime) => startCluster(runtime, { servers: 1, run: async () => raise() })],
  ])("an error in %s fails its own run, and names the seed", async (_name, start) => {
    const error = new Error("torn");
    const raise = () => {
      throw error;
    };
    const outcomes = await Promise.allSettled([
      simulate({ seed: SEED + 6, globals }, async (runtime) => void start(raise, runtime)),
      simulate({ seed: SEED + 7, globals }, ({ clock }) => clock.sleep(10)),
    ]);
    expect(outcomes).toEqual([{ status: "rejected", reason: new Error("torn") }, { status: "fulfilled" }]);
    expect(error).toHaveProperty("seed", SEED + 6);
    expect(error.stack).toMatch(new RegExp(`seed ${SEED + 6}$`));
  });

  test("a stuck run lists the calls that wait, and none that has ended", async () => {
    const error = await simulate({ seed: SEED + 8, globals, limitMs: 3000 }, async (runtime) => {
      const cluster = startCluster(runtime, {
        servers: 2,
        run: (boot) => makeClerk(boot.servers, { runtime: boot }).get(`key ${boot.me}`),
      });
      cluster.machine(1).crash(false);
      const clerk = makeClerk(cluster.clientEnds(0), { runtime });
      await clerk.get("ended", { timeoutMs: 10 }).catch(() => {});
      await clerk.put("invoice", "1");
    }).catch((each) => each);
    expect(error.message.split("\n").slice(1)).toEqual([
      '  - s0: get of "key 0", since 0 ms',
      '  - put of "invoice", since 10 ms',
      `(seed ${SEED + 8})`,
    ]);
  });

  test("p-retry's time limit is virtual", () =>
    simulate({ seed: SEED, globals }, async ({ clock }) => {
      const attempt = () => clock.sleep(10).then(() => Promise.reject(new Error("busy")));
      await pRetry(attempt, { retries: Infinity, minTimeout: 0, maxRetryTime: 100 }).catch(() => {});
      expect(clock.now()).toBe(100);
    }));

  test("a bundled copy of p-retry gets the virtual time too", () =>
    simulate({ seed: SEED, globals }, async ({ clock }) => {
      const bundle = { pRetry: () => performance.now() };
      const start = bundle.pRetry();
      await clock.sleep(10);
      expect(bundle.pRetry() - start).toBe(10);
    }));

  test("a signal ends a run that has no limit", async () => {
    const run = simulate({ seed: SEED, globals, signal: AbortSignal.timeout(1) }, async ({ clock }) => {
      for (;;) await clock.sleep(1);
    });
    await expect(run).rejects.toMatchObject({ code: "ABORTED" });
  });
});

test("a handler that comes an event late is in time for strict mode only", async () => {
  const main = async ({ clock }: SimRuntime) => {
    const rejected = Promise.reject(new Error("late"));
    await clock.sleep(1);
    return rejected.catch(() => "handled");
  };
  expect(await simulate({ seed: SEED }, main)).toBe("handled");
  await expect(simulate({ seed: SEED, globals: "virtual" }, main)).rejects.toThrow("late");
});

test("a program that swallows the guard's error causes one warning", async () => {
  const heard = warnings();
  await simulate({ seed: SEED + 2 }, async ({ clock }) => {
    for (let job = 0; job < 10; job++) {
      await clock
        .sleep(1)
        .then(() => Date.now())
        .catch(() => {});
    }
  });
  expect(heard).toEqual([expect.stringMatching(String.raw`^seed ${SEED + 2}: .*Date\.now\(\).*globals: "virtual"`)]);
});

test("strict mode warns if vi.waitFor wakes the program", async () => {
  const heard = warnings();
  await simulate({ seed: SEED + 2 }, async ({ clock }) => {
    const tick = () => clock.setTimeout(tick, 1);
    tick();
    await vi.waitFor(() => expect(clock.now()).toBeGreaterThan(5), { interval: 1, timeout: 60_000 });
    await clock.sleep(1);
  });
  expect(heard).toEqual([expect.stringContaining("cannot be replayed")]);
});

test("no pause outlives its process", () =>
  simulate({ seed: SEED }, async (runtime) => {
    const machine = startCluster(runtime, { servers: 1, run() {} }).machine(0);
    machine.pause();
    machine.crash(false);
    machine.pause();
    machine.start();
    machine.pause();
    machine.resume();
    expect(machine.isPaused).toBe(false);
  }));

test("a second serve adds to the first, and replaces only a service of the same name", () =>
  simulate({ seed: SEED }, async (runtime) => {
    const run = (boot) => ["A", "B", "B"].map((name, i) => boot.serve(makeService(name, { Get: () => [i] })));
    const [end] = startCluster(runtime, { servers: 1, run }).clientEnds(0);
    expect([await end.call("A.Get", {}), await end.call("B.Get", {})]).toEqual([[0], [2]]);
  }));
