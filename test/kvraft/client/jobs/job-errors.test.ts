// A job never ends in silence. An unhandled rejection fails these tests.

import { describe, expect, test } from "vitest";

import { makeClerk, StoppedError } from "../../../../kvraft/index.js";
import { KvraftError } from "../../../../runtime/index.js";
import { clerkStory } from "../../../harness/sim/clerk-story.js";

const stoppedBy = (code: string) => Object.assign(new StoppedError("stopped"), { cause: new KvraftError(code, code) });

/** Tells a story of one clerk. `outage` fails all its requests with an error for a while, and then lets it recover. */
const scene = (tell) =>
  clerkStory(1, {}, async ({ cluster, runtime }) => {
    const { clock } = runtime;
    const warnings: string[] = [];
    let failure: Error | undefined;
    const ends = cluster.clientEnds().map((end) => ({
      ...end,
      call: (...args) => (failure === undefined ? end.call(...args) : Promise.reject(failure)),
    }));
    const kv = makeClerk(ends, { runtime: { ...runtime, warn: (message) => warnings.push(message) } });
    const outage = async (error: Error) => {
      failure = error;
      await clock.sleep(12_000);
      failure = undefined;
      await clock.sleep(40_000);
    };
    await tell({ kv, clock, warnings, outage });
    await kv.close();
  });

describe.each([
  ["files that are gone", stoppedBy("FILES_GONE"), true],
  ["a missing permission", new KvraftError("NOT_PERMITTED", "denied"), true],
  ["an error of the system", new Error("EMFILE"), true],
  ["a failed disk", stoppedBy("STORAGE_FAILED"), false],
  ["a small heap", new KvraftError("HEAP_TOO_SMALL", "too small"), false],
])("a job reports %s", (_, error, isRetried) => {
  test.each(["onError", "one warning"])(`in %s, and ${isRetried ? "resumes" : "ends"}`, (how) =>
    scene(async ({ kv, clock, warnings, outage }) => {
      const codes = new Set();
      let ranAt = 0;
      const options = how === "onError" ? { onError: ({ code }) => codes.add(code) } : {};
      kv.every("job", 2000, () => (ranAt = clock.now()), options);
      await clock.sleep(5000);
      await outage(error);
      expect(clock.now() - ranAt <= 2000).toBe(isRetried);
      const warning = expect.stringMatching(`${isRetried ? "keeps retrying" : "has ended"}.*${error.message}`);
      expect([[...codes], warnings]).toEqual(how === "onError" ? [[error.code], []] : [[], [warning]]);
    }),
  );
});

test("a job warns again of a later outage", () =>
  scene(async ({ kv, warnings, outage }) => {
    kv.every("job", 2000, () => {});
    for (let i = 0; i < 2; i++) await outage(stoppedBy("FILES_GONE"));
    expect(warnings).toHaveLength(2);
  }));

test.each([
  [1000, 75_000, 1],
  [1000, 55_000, 0],
  [30_000, 75_000, 0],
])("a job of %d ms whose runs last %d ms gives %d warnings", (periodMs, runMs, count) =>
  scene(async ({ kv, clock, warnings }) => {
    kv.every("job", periodMs, () => clock.sleep(runMs));
    await clock.sleep(160_000);
    expect(warnings).toEqual(Array(count).fill(expect.stringContaining("a run has lasted")));
  }),
);

describe("a job whose runs lose the lock", { tags: "slow" }, () => {
  /** Runs a job for two minutes. Each run for which `loses` is true has its lock deleted, and stops at the abort. */
  async function runsOf({ kv, clock }, loses: (count: number) => boolean, options = {}) {
    const runs: { dueMs: number; at: number }[] = [];
    const run = async ({ dueMs, signal }) => {
      if (!loses(runs.push({ dueMs, at: clock.now() }))) return;
      const { entries } = await kv.list("every/nightly/");
      for (const { key } of entries) if (!key.includes("/.")) await kv.delete(key);
      while (!signal.aborted) await clock.sleep(100);
    };
    const job = kv.every("nightly", 10_000, run, { ttlMs: 1000, ...options });
    await clock.sleep(120_000);
    await job.close();
    return runs;
  }
  const warning = expect.stringMatching(/^job "nightly": .*raise ttlMs/);

  test.each([{}, { skipMissed: true }, { onError() {} }])("warns once and backs off, with %o", (options) =>
    scene(async (world) => {
      const runs = await runsOf(world, () => true, options);
      expect(world.warnings).toEqual([warning]);
      expect(runs.length).toBeGreaterThan(5);
      expect(runs.at(-1)!.at - runs.at(-2)!.at).toBeGreaterThan(8000);
    }),
  );

  test.each([
    ["each period once", (count) => count % 2 === 1, 0],
    ["two periods twice", (count) => [1, 2, 4, 5].includes(count), 2],
  ])("repeats %s, and goes on", (_, loses, warnings) =>
    scene(async (world) => {
      const runs = await runsOf(world, loses);
      expect(runs[1]!.dueMs).toBe(runs[0]!.dueMs);
      expect(new Set(runs.map(({ dueMs }) => dueMs)).size).toBeGreaterThan(10);
      expect(world.warnings).toEqual(Array(warnings).fill(warning));
    }),
  );
});

test("a run that awaits its job's close is warned once, after five seconds", () =>
  scene(async ({ kv, clock, warnings }) => {
    await new Promise<void>((onRun) => {
      const job = kv.every("job", 1000, async () => {
        onRun();
        await Promise.all([job.close(), job.close()]);
      });
    });
    await clock.sleep(4900);
    expect(warnings).toEqual([]);
    await clock.sleep(200);
    expect(warnings).toEqual([expect.stringContaining("call close() there without await")]);
  }));
