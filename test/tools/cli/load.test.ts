import { describe, expect, test } from "vitest";

import type { Clerk } from "../../../kvraft/index.js";
import { TimeoutError } from "../../../runtime/index.js";
import { simulate, type SimRuntime } from "../../../sim/index.js";
import { deleteKeys, fillKeys, runLoad, type LoadPlan } from "../../../tools/cli/cluster/load.js";
import { SEED } from "../../harness/runner/depth.js";

const plan: LoadPlan = { mix: "mixed", seconds: 10, warmUpSeconds: 2, keys: 100, valueBytes: 5, timeoutMs: 1000 };

/** A fake Clerk whose calls take these durations, cycling through the list. */
function slowClerk({ clock }: SimRuntime, times: readonly number[], calls: string[]): Clerk {
  const answer = (call: string): Promise<void> => clock.sleep(times[calls.push(call) % times.length] as number);
  const clerk: Partial<Clerk> = {
    get: async (key) => {
      await answer(`get ${key}`);
      return "";
    },
    put: (key, value) => answer(`put ${key} ${value.toString()}`),
  };
  return clerk as Clerk;
}

describe("the load generator", () => {
  test("counts the operations that completed during the measurement, and their latencies", () =>
    simulate({ seed: SEED }, async (runtime) => {
      const calls: string[] = [];
      const times = [...new Array<number>(95).fill(10), ...new Array<number>(5).fill(200)];
      const figures = await runLoad([slowClerk(runtime, times, calls)], plan, runtime);
      // A hundred calls take 1950 ms.
      expect(figures).toMatchObject({ mix: "mixed", clients: 1, seconds: 10, maxMs: expect.closeTo(200) as number });
      expect(figures.perSecond).toBe(figures.operations / 10);
      expect(figures.operations).toBeGreaterThan(480);
      expect(figures.operations).toBeLessThan(540);
      expect(figures.p50Ms).toBeGreaterThanOrEqual(10);
      expect(figures.p50Ms).toBeLessThan(10.11);
      expect(figures.p99Ms).toBeGreaterThanOrEqual(198);
      expect(calls.every((call) => /^(get bench0\d\w|put bench0\d\w v{5})$/.test(call))).toBe(true);
      const puts = calls.filter((call) => call.startsWith("put")).length;
      expect(puts / calls.length).toBeGreaterThan(0.05);
      expect(puts / calls.length).toBeLessThan(0.2);
    }));

  test("runs only the operations in the mix", () =>
    simulate({ seed: SEED }, async (runtime) => {
      for (const mix of ["put", "get"] as const) {
        const calls: string[] = [];
        await runLoad([slowClerk(runtime, [10], calls)], { ...plan, mix }, runtime);
        expect(calls.every((call) => call.startsWith(mix))).toBe(true);
      }
    }));

  test("times out when the cluster stops replying", () =>
    simulate({ seed: SEED }, async (runtime) => {
      const clerks = [slowClerk(runtime, [10], []), slowClerk(runtime, [60_000], [])];
      await expect(runLoad(clerks, plan, runtime)).rejects.toThrow(TimeoutError);
      expect(runtime.clock.now()).toBe(13_000);
    }));

  test.each([fillKeys, deleteKeys])("%o reaches all keys of a slow cluster within each call's timeout", (forAllKeys) =>
    simulate({ seed: SEED }, async ({ clock }) => {
      const keys = new Set<string>();
      let idleAtMs = 0;
      // The cluster takes one call after the other, each in a millisecond.
      const call = async (key: string): Promise<void> => {
        idleAtMs = Math.max(idleAtMs, clock.now()) + 1;
        expect(idleAtMs - clock.now()).toBeLessThan(plan.timeoutMs);
        await clock.sleep(idleAtMs - clock.now());
        keys.add(key);
      };
      await forAllKeys([{ put: call, delete: call }], { ...plan, keys: 1500 });
      expect(keys.size).toBe(1500);
    }),
  );

  test("reports no latencies if no operation completed", () =>
    simulate({ seed: SEED }, async (runtime) => {
      const figures = await runLoad([slowClerk(runtime, [12_500], [])], plan, runtime);
      expect(figures).toMatchObject({ operations: 0, perSecond: 0, p50Ms: 0, p99Ms: 0, maxMs: 0 });
    }));
});
