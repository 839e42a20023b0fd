// @module-tag slow
// Once `close` has given up, the waiting calls have failed, and nothing more is sent.

import { expect, test } from "vitest";

import { Clerks, makeClerk } from "../../../kvraft/internal.js";
import { clerkStory } from "../../harness/sim/clerk-story.js";

const abortIn = (clock, ms: number): AbortSignal => {
  const controller = new AbortController();
  clock.setTimeout(() => controller.abort(), ms);
  return controller.signal;
};

const LIMITS = {
  "a timeout": () => ({ timeoutMs: 500 }),
  "a timeout of 0": () => ({ timeoutMs: 0 }),
  "a signal": (clock) => ({ signal: abortIn(clock, 500) }),
  "an aborted signal": () => ({ signal: AbortSignal.abort() }),
};

test.each(["a Clerk", "a pool"].flatMap((what) => Object.keys(LIMITS).map((limit) => [what, limit])))(
  "closing %s gives up at %s",
  (what, limit) =>
    clerkStory(3, {}, async ({ cluster, runtime, tap, clerk }) => {
      const { clock } = runtime;
      const pool = new Clerks(tap.ends, { runtime });
      const kv = what === "a pool" ? pool.make() : clerk;
      await kv.put("k", "first");
      await kv.lease();
      tap.onCall = () => Promise.resolve(null);

      const calls = {
        sent: kv.put("k", "sent"),
        get: kv.get("k"),
        held: kv.put("k", "held"),
        list: kv.list("other/"),
        commit: kv.transaction((tx) => tx.put("committed", "")),
        reading: kv.transaction(async (tx) => tx.put("copy", await tx.get("other"))),
        stuck: kv.transaction(() => new Promise(() => {})),
        lock: kv.lock("door"),
      };
      const errors = {};
      for (const [name, call] of Object.entries(calls)) call.catch((error) => (errors[name] = error));
      await clock.sleep(100);

      const closing = (what === "a pool" ? pool : kv).close(LIMITS[limit](clock));
      await expect(closing).rejects.toMatchObject({ code: limit.includes("timeout") ? "TIMEOUT" : "ABORTED" });
      expect(Object.keys(errors).toSorted()).toEqual(Object.keys(calls).toSorted());
      for (const error of Object.values(errors)) expect(error).toMatchObject({ code: "STOPPED" });
      expect(errors).toMatchObject({ sent: { maybeApplied: true }, stuck: { maybeApplied: false } });

      const sentCount = tap.calls.length;
      tap.onCall = () => undefined;
      await expect(kv.put("k", "later")).rejects.toMatchObject({ code: "CLOSED" });
      await clock.sleep(60_000);
      expect(tap.calls.length).toBe(sentCount);
      expect(tap.calls.map(({ method }) => method)).not.toContain("KVServer.EndSession");
      const { entries } = await makeClerk(cluster.clientEnds(), { runtime }).list("");
      expect(entries.map(({ value }) => value)).toEqual(["first"]);
      await kv.close();
    }),
);

test("a Clerk that gives up takes only its own writes out of a shared request", () =>
  clerkStory(3, {}, async ({ runtime, tap }) => {
    const pool = new Clerks(tap.ends, { runtime });
    const closed = pool.make();
    const open = pool.make();
    await Promise.all([closed.put("closed", "first"), open.put("open", "first")]);
    tap.onCall = () => Promise.resolve(null);
    const puts = Promise.allSettled([closed.put("closed", "second"), open.put("open", "second")]);
    await closed[Symbol.asyncDispose]();
    tap.onCall = () => undefined;
    expect(await puts).toMatchObject([{ reason: { code: "STOPPED" } }, { status: "fulfilled" }]);
    expect([await open.get("closed"), await open.get("open")]).toEqual(["first", "second"]);
  }));

test("an invalid timeout does not keep the client open", () =>
  clerkStory(1, {}, async ({ runtime, tap }) => {
    const pool = new Clerks(tap.ends, { runtime });
    const kv = pool.make();
    await pool.close({ timeoutMs: -1 });
    await expect(kv.get("k")).rejects.toMatchObject({ code: "CLOSED" });
  }));
