import { describe, expect, test } from "vitest";

import { JobRunner } from "../../kvraft/client/jobs/every.js";
import type { JobRun } from "../../kvraft/index.js";
import { story } from "../harness/sim/store-story.js";

describe("locks", () => {
  test(
    "a queue of thousands of waiters spans several pages of a list",
    story(async ({ runtime, clerk: make }) => {
      const clerk = make();
      for (let i = 0; i < 8; i++) {
        const keys = Array.from({ length: 1000 }, (_, j) => `locks/job/-${i}${j}`);
        await clerk.compare(
          [],
          keys.map((key) => ["put", key, ""]),
        );
      }
      let token = 0;
      const last = clerk.lock("job").then((lock) => (token = lock.token));
      await runtime.clock.sleep(1000);
      expect(token).toBe(0);
      expect((await clerk.list("locks/job/", { keysOnly: true })).entries).toHaveLength(8001);
      for (let i = 0; i < 8; i++) await clerk.deleteRange(`locks/job/-${i}`);
      expect(await last).toBe(9);
    }, 4e6),
  );

  test(
    "a waiter that was partitioned gets a valid lock or none",
    story(async ({ runtime, cluster, clerk: make }) => {
      const first = await make().lock("job", { ttlMs: 60_000 });
      const second = make().lock("job", { ttlMs: 1000 });
      await runtime.clock.sleep(500);
      cluster.partition([0], [1], [2]);
      await runtime.clock.sleep(5000);
      cluster.heal();
      await runtime.clock.sleep(3000);
      await first.release();
      const { signal, token, release } = await second;
      expect(token).toBeGreaterThan(first.token);
      await runtime.clock.sleep(3000);
      expect(signal.aborted).toBe(false);
      expect(release).toBeTypeOf("function");
    }),
  );
});

describe("every", () => {
  const PERIOD_MS = 2000;

  test(
    "runs each period once across all processes, and repeats a dead process's run with a higher token",
    story(async ({ runtime, cluster, mortal }) => {
      const { clock } = runtime;
      const begun: (JobRun & { readonly by: number })[] = [];
      const processes = Array.from({ length: 4 }, (_, by) => {
        const { clerk, die } = mortal();
        const job = async (run: JobRun): Promise<void> => {
          begun.push({ ...run, by });
          await clock.sleep(100);
        };
        return { die, repeated: clerk.every("job", PERIOD_MS, job, { ttlMs: 1000 }) };
      });
      for (const round of [1, 2, 3]) {
        const runs = begun.length;
        while (begun.length < runs + 2) await clock.sleep(10);
        processes[begun.at(-1)!.by]!.die();
        if (round === 2) cluster.isolate(await cluster.leader());
      }
      const runs = begun.length;
      while (begun.length < runs + 5) await clock.sleep(10);
      const endedAt = clock.now();
      await processes[begun.at(-1)!.by]!.repeated.close();
      await clock.sleep(2 * PERIOD_MS);

      const periods = [...new Set(begun.map(({ dueMs }) => dueMs))];
      expect(periods).toEqual(periods.map((_, i) => periods[0]! + i * PERIOD_MS));
      expect(endedAt - periods.at(-1)!).toBeLessThan(PERIOD_MS);
      const tokens = begun.map(({ token }) => token);
      expect(tokens).toEqual(tokens.toSorted((a, b) => a - b));
      expect(new Set(tokens).size).toBeGreaterThanOrEqual(4);
      // Three processes died during a run, and any that the new leader kept waiting may have lost the lock too.
      const repeated = begun.filter(({ dueMs }, i) => begun[i - 1]?.dueMs === dueMs);
      expect(repeated.length).toBeGreaterThanOrEqual(3);
      for (const run of repeated) expect(run.token).toBeGreaterThan(begun[begun.indexOf(run) - 1]!.token);
    }),
  );

  test(
    "a job that throws runs again, and onError is called",
    story(async ({ runtime, clerk: make }) => {
      const errors: unknown[] = [];
      const runs: number[] = [];
      const job = ({ dueMs }: JobRun): void => {
        runs.push(dueMs);
        if (runs.length < 3) throw new Error(`no ${runs.length}`);
      };
      const clerk = make();
      const repeated = clerk.every("job", 60_000, job, { offsetMs: 10_000, onError: (error) => errors.push(error) });
      while (runs.length < 4) await runtime.clock.sleep(1000);
      expect(errors).toMatchObject([{ message: "no 1" }, { message: "no 2" }]);
      expect(runs).toEqual([10_000, 10_000, 10_000, 70_000]);
      await repeated.close();
      expect((await clerk.list("every/")).entries).toMatchObject([
        { key: "every/job/.last" },
        { key: "every/job/.schedule" },
      ]);
    }),
  );

  test(
    "the name of a job may begin like that of another one",
    story(async ({ runtime, clerk: make }) => {
      const clerk = make();
      const runs = new Set<string>();
      for (const name of ["reports", "reports/nightly", "reports/nightly/late"]) {
        clerk.every(name, 1000, () => void runs.add(name));
        await runtime.clock.sleep(3000);
      }
      expect(runs.size).toBe(3);
      for (const name of ["a/b/c", "a/b", "a"]) {
        clerk.every(name, 1000, () => void runs.add(name));
        await runtime.clock.sleep(3000);
      }
      expect(runs.size).toBe(6);
      await clerk.close();
    }),
  );

  test(
    "a process that was paused confirms its lock before it runs anything",
    story(async ({ runtime, clerk }) => {
      let isHeld = true;
      const over = new AbortController();
      const waiter = { token: 1, signal: over.signal, isStillHeld: async () => isHeld, release: async () => {} };
      const store = {
        runtime,
        queue: { acquire: async () => (await runtime.clock.sleep(1), waiter) } as never,
        clerk: clerk(),
        name: "job",
        prefix: "every/job/",
        id: "a",
      };
      await store.clerk.put("warm", "");
      const runs: number[] = [];
      const repeated = new JobRunner(store, 1000, ({ dueMs }) => void runs.push(dueMs), {});
      while (runs.length < 2) await runtime.clock.sleep(100);
      isHeld = false;
      await runtime.clock.sleep(2000);
      expect(runs).toHaveLength(2);
      await repeated.close();
    }),
  );
});
