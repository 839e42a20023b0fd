// A job never ends in silence. An unhandled rejection fails these tests.

import { describe, expect, test } from "vitest";

import { makeClerk, StoppedError } from "../../kvraft/index.js";
import { KvraftError } from "../../runtime/index.js";
import { clerkStory } from "../harness/sim/clerk-story.js";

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
