import nodeCrypto, { randomUUID } from "node:crypto";
import { performance as perfHooksPerformance } from "node:perf_hooks";
import { setTimeout as namedSetTimeout } from "node:timers";
import { scheduler, setTimeout as sleepReally } from "node:timers/promises";

import { describe, expect, onTestFinished, test, vi } from "vitest";

import { realRuntime } from "../../runtime/index.js";
import { simulate, SimulationGuardError, type SimRuntime } from "../../sim/index.js";
import { SEED } from "../harness/runner/depth.js";

function globals(): unknown[] {
  const guarded: [object, string][] = [
    [globalThis, "Date"],
    [Date, "now"],
    [Math, "random"],
    [globalThis, "setTimeout"],
    [globalThis, "setImmediate"],
    [globalThis, "setInterval"],
    [performance, "now"],
    [process, "hrtime"],
    [crypto, "randomUUID"],
    [nodeCrypto, "randomBytes"],
    [AbortSignal, "timeout"],
  ];
  return [
    ...guarded.map(([holder, key]) => Reflect.get(holder, key) as unknown),
    ...[globalThis, performance, crypto].map((holder) => Object.getOwnPropertyNames(holder).length),
    randomUUID,
    namedSetTimeout,
    sleepReally,
  ];
}

describe("sim: the guard", () => {
  const forbidden: [name: string, use: () => unknown, instead: RegExp][] = [
    ["Date.now()", () => Date.now(), /runtime\.clock\.now\(\)/],
    ["new Date()", () => new Date(), /runtime\.clock\.now\(\)/],
    // eslint-disable-next-line unicorn/new-for-builtins -- the call is what is tested
    ["Date()", () => Date(), /runtime\.clock\.now\(\)/],
    ["performance.now()", () => performance.now(), /runtime\.clock\.now\(\)/],
    ["performance.now()", () => perfHooksPerformance.now(), /runtime\.clock\.now\(\)/],
    ["process.hrtime()", () => process.hrtime(), /runtime\.clock\.now\(\)/],
    ["process.hrtime.bigint()", () => process.hrtime.bigint(), /runtime\.clock\.now\(\)/],
    ["Math.random()", () => Math.random(), /runtime\.random\.next\(\)/],
    ["crypto.randomUUID()", () => crypto.randomUUID(), /runtime\.random/],
    ["crypto.randomUUID()", () => randomUUID(), /runtime\.random/],
    ["crypto.randomBytes()", () => nodeCrypto.randomBytes(4), /runtime\.random/],
    ["crypto.getRandomValues()", () => crypto.getRandomValues(new Uint8Array(4)), /runtime\.random/],
    ["crypto.randomInt()", () => realRuntime(), /runtime\.random/],
    ["setTimeout()", () => setTimeout(() => {}, 1), /runtime\.clock\.setTimeout/],
    ["setTimeout()", () => namedSetTimeout(() => {}, 1), /runtime\.clock\.setTimeout/],
    ["setTimeout()", () => sleepReally(1), /runtime\.clock\.sleep/],
    ["scheduler.wait()", () => scheduler.wait(1), /runtime\.clock\.sleep/],
    ["setInterval()", () => setInterval(() => {}, 1), /runtime\.clock\.setTimeout/],
    ["setImmediate()", () => setImmediate(() => {}), /runtime\.clock\.setTimeout/],
    ["AbortSignal.timeout()", () => AbortSignal.timeout(1), /AbortController/],
  ];

  test.each(forbidden)("%s is an error that says what to use", async (name, use, instead) => {
    const run = simulate({ seed: SEED }, async () => void use());
    await expect(run).rejects.toThrow(SimulationGuardError);
    await expect(run).rejects.toMatchObject({ code: "NOT_DETERMINISTIC" });
    await expect(run).rejects.toThrow(`${name} inside a simulation`);
    await expect(run).rejects.toThrow(instead);
  });

  test.each<[string, () => unknown]>([
    ["Date.now", () => Date.now()],
    ["new Date", () => new Date()],
    ["Math.random", () => Math.random()],
    ["setTimeout", () => setTimeout(() => {}, 1)],
    ["performance.now", () => performance.now()],
    ["process.uptime", () => process.uptime()],
    ["randomUUID", () => crypto.randomUUID()],
  ])("%s throws when called directly from a promise callback", async (_name, forbidden) => {
    const ask = ({ clock }: SimRuntime): Promise<unknown> => clock.sleep(1).then(forbidden);
    await expect(simulate({ seed: SEED }, ask)).rejects.toThrow(SimulationGuardError);
    await expect(simulate({ seed: SEED }, ({ clock }) => clock.sleep(1).then(Math.random))).rejects.toThrow(
      SimulationGuardError,
    );
  });

  test("the guard applies in an anonymous main function after an await", async () => {
    const run = simulate({ seed: SEED }, async (runtime) => {
      await runtime.clock.sleep(1);
      return [Date.now(), Math.random()];
    });
    await expect(run).rejects.toThrow("use runtime.clock.now() instead");
  });

  test("the guard applies after any await, and in timers", async () => {
    // The run warns that the errors were caught.
    const warn = vi.spyOn(process, "emitWarning").mockReturnValue();
    onTestFinished(() => warn.mockRestore());
    await simulate({ seed: SEED }, async ({ clock }) => {
      for (let i = 0; i < 5000; i++) await clock.sleep(1);
      expect(() => Date.now()).toThrow(SimulationGuardError);
      await new Promise<void>((resolve, reject) => {
        clock.setTimeout(() => {
          try {
            expect(() => Math.random()).toThrow(SimulationGuardError);
            resolve();
          } catch (error) {
            reject(error);
          }
        }, 1);
      });
    });
  });

  test("calls that do not read the wall clock still work", async () => {
    await simulate({ seed: SEED }, async () => {
      expect(new Date(0).toISOString()).toBe("1970-01-01T00:00:00.000Z");
      expect(new Date(0)).toBeInstanceOf(Date);
      expect(Date.UTC(1970, 0, 2)).toBe(86_400_000);
      class Stamp extends Date {}
      expect(new Stamp(5)).toBeInstanceOf(Stamp);
      clearTimeout(undefined);
      clearInterval(undefined);
      clearImmediate(undefined);
      expect([Math.max(1, 2), nodeCrypto.createHash("sha256").update("x").digest("hex").length]).toEqual([2, 64]);
      // vitest reads the clock and sets a timer for this.
      expect(() => console.log("expected output: written inside a simulation")).not.toThrow();
    });
  });

  test("the globals are restored after the run, however it ended", async () => {
    const before = globals();
    await simulate({ seed: SEED }, async ({ clock }) => clock.sleep(1));
    expect(globals()).toEqual(before);
    await expect(simulate({ seed: SEED }, () => new Promise(() => {}))).rejects.toThrow();
    expect(globals()).toEqual(before);
    await expect(simulate({ seed: SEED }, async () => void Math.random())).rejects.toThrow();
    expect(globals()).toEqual(before);
    await expect(simulate({ seed: SEED, limitMs: 1 }, async ({ clock }) => clock.sleep(2))).rejects.toThrow();
    expect(globals()).toEqual(before);
    expect(Date.now()).toBeGreaterThan(1e12);
  });
});
