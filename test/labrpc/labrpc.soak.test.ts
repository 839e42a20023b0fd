import { describe, expect, test } from "vitest";

import { echo, inLab } from "../harness/sim/junk-lab.js";

describe("labrpc: the labs' own tests", () => {
  test("100,000 calls one after the other (TestBenchmark)", async () => {
    await inLab(echo, async (lab) => {
      const end = lab.end();
      for (let n = 0; n < 100_000; n++) {
        if ((await end.call<{ args: number }>("Junk.echo", n))?.args !== n) throw new Error(`call ${n} went wrong`);
      }
      expect(lab.network.getCount("server")).toBe(100_000);
    });
  });
});

describe("labrpc: delay and loss distributions", () => {
  const CALLS = 10_000;

  test.each([
    [false, 99],
    [true, 6999],
  ])(
    "a call to an unreachable server fails after a uniform delay: long delays %s, 0-%i ms",
    async (longDelays, maxMs) => {
      await inLab(echo, async (lab) => {
        lab.network.longDelays(longDelays);
        const ends = [
          lab.end("disabled", false),
          lab.network.makeEnd("bound to nothing"),
          lab.network.makeEnd("server absent"),
        ];
        lab.network.enable("bound to nothing", true);
        lab.network.enable("server absent", true);
        lab.network.connect("server absent", "never added");
        const deleted = lab.end("deleted");
        lab.network.deleteEnd("deleted");
        for (const end of [...ends, deleted]) {
          const results = await Promise.all(Array.from({ length: CALLS }, () => lab.timed(end, "Junk.echo")));
          const times = results.map(({ ms }) => ms).toSorted((a, b) => a - b);
          expect(results.every(({ reply }) => reply === null)).toBe(true);
          expect(times.every(Number.isInteger)).toBe(true);
          expect(times[0]).toBeLessThanOrEqual(maxMs / 100);
          expect(times.at(-1)).toBeGreaterThanOrEqual(maxMs * 0.99);
          expect(times.at(-1)).toBeLessThanOrEqual(maxMs);
          expect(Math.abs((times[CALLS / 2] ?? 0) / maxMs - 0.5)).toBeLessThan(0.03);
        }
        expect(lab.network.getCount("server")).toBe(0);
        expect(lab.network.getTotalCount()).toBe(4 * CALLS);
      });
    },
  );
});
