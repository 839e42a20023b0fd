// @module-tag slow

import { once } from "node:events";

import { describe, expect, test } from "vitest";

import type { Job, JobRun } from "../../../../kvraft/index.js";
import { LAST, PERIOD, type Scene, scene } from "./scene.js";

describe("closing a job", () => {
  const forever = new Promise<void>(() => {});

  test.each<[string, (s: Scene, job: Job) => unknown, number]>([
    ["the cluster is gone", (s) => s.server.silence(), 7000],
    ["the cluster is gone and the run hangs", (s) => (s.server.silence(), forever), 7000],
    ["the run hangs", () => forever, 61_000],
    ["the run awaits the close", (_, job) => job.close(), 61_000],
  ])("returns if %s", (_, work, limitMs) =>
    scene(async (s) => {
      let run: JobRun | undefined;
      const job: Job = s.clerk.every("job", 1000, (given) => ((run = given), work(s, job)), { ttlMs: 3000 });
      await s.runtime.clock.sleep(3000);
      const outcome = await Promise.race([job.close(), s.runtime.clock.sleep(limitMs).then(() => "still waiting")]);
      expect([outcome, run?.signal.aborted]).toEqual([undefined, true]);
    }),
  );

  test("waits for a long run if the caller sets a timeout, and records it", () =>
    scene(async (s) => {
      const job = s.clerk.every("job", PERIOD, () => s.pass(5));
      await s.pass(1.1);
      await job.close({ timeoutMs: Infinity });
      expect(await s.clerk.get(LAST)).toBe(String(PERIOD));
    }));
});

describe("a job", () => {
  test.each([
    ["ends with its signal", 0, 60_000],
    ["ends within the TTL", 5000, 65_000],
  ])("hands its lock on only after a run that close has aborted, and that %s", (_, windDownMs, takeoverMs) =>
    scene(async (s) => {
      const { clock } = s.runtime;
      const job = s.server.clerk({ timeOfDay: () => s.now() }).every("job", PERIOD, async ({ signal }) => {
        await once(signal, "abort");
        await clock.sleep(windDownMs);
      });
      await s.pass(1.1);
      await s.join();

      const closedAtMs = s.now();
      await job.close();
      await s.pass(1);
      expect(s.runs[0].atMs - closedAtMs).toBeCloseTo(takeoverMs, -3);
    }),
  );

  test("leaves its lock to expire if close has given up on a run that never ends", () =>
    scene(async (s) => {
      const job = s.server.clerk({ timeOfDay: () => s.now() }).every("job", PERIOD, () => new Promise(() => {}));
      await s.pass(1.1);
      await s.join();
      await job.close();
      await s.runtime.clock.sleep(9000);
      expect(s.periods).toEqual([]);
      await s.runtime.clock.sleep(3000);
      expect(s.periods[0]).toBe(1);
    }));
});
