// @module-tag slow
// The Express adapters under overlapping requests for one key.

import { EventEmitter } from "node:events";
import { promisify } from "node:util";

import { expect, onTestFinished, test, vi } from "vitest";

import { RateLimitStore } from "../../adapters/express-rate-limit.js";
import { sessionStore } from "../../adapters/express-session.js";
import { wallClock } from "../../adapters/prefixed-keys.js";
import type { Clerk } from "../../kvraft/index.js";
import { withSlowSyncs } from "../harness/sim/slow-syncs.js";

const SESSION = { cookie: {}, user: "ada" };

function sessionsOf(clerk: Clerk, options = {}) {
  const store = sessionStore({ Store: EventEmitter }, clerk, { prefix: "s/", ...options });
  return Object.fromEntries(["get", "set", "touch", "destroy"].map((name) => [name, promisify(store[name])]));
}

test.each([
  ["touch", 10],
  ["touch", 5000],
  ["set", 10],
])("requests that get and %s one session of %i bytes share their syncs", (write, bytes) =>
  withSlowSyncs(async ({ clerk, latencies, runtime }) => {
    const store = sessionsOf(clerk);
    await store.set("id", { ...SESSION, cart: "x".repeat(bytes) });
    await runtime.clock.sleep(100);
    const request = async () => store[write]("id", await store.get("id"));
    expect(Math.max(...(await latencies(30, 0, request)))).toBeLessThanOrEqual(30);
    expect(Math.max(...(await latencies(200, 2, request)))).toBeLessThan(80);
  }),
);

test("a get that waits for a shared read does not see a later set", () =>
  withSlowSyncs(async ({ clerk }) => {
    const { get, set } = sessionsOf(clerk);
    const earlier = [get("id"), set("id", SESSION)];
    const read = get("id");
    await Promise.resolve();
    await Promise.all([...earlier, set("id", { ...SESSION, user: "later" })]);
    expect((await read).user).toBe("ada");
  }));

test("a steady stream of one limited caller does not fall behind", () =>
  withSlowSyncs(async ({ clerk, latencies, runtime }) => {
    const now = vi.spyOn(wallClock, "now").mockImplementation(() => runtime.clock.now());
    onTestFinished(() => now.mockRestore());
    const store = new RateLimitStore(clerk);
    const times = await latencies(200, 2, async (i) => {
      expect((await store.increment("ada")).totalHits).toBe(i + 1);
      await runtime.clock.sleep(i % 10);
      expect((await store.get("ada"))?.totalHits).toBeGreaterThan(i);
    });
    expect(Math.max(...times)).toBeLessThan(120);
  }));

test.each([0, 1])("with minRenewalMs %i, overlapping requests neither miss nor undo a logout", (minRenewalMs) =>
  withSlowSyncs(async ({ clerk, latencies }) => {
    const { get, set, touch } = sessionsOf(clerk, { minRenewalMs });
    await set("id", SESSION);
    const seen = await latencies(40, 2, async (i) => {
      if (i === 20) await sessionsOf(clerk).destroy("id");
      const session = await get("id");
      expect(i < 20 || session === null).toBe(true);
      await touch("id", { cookie: { path: `/${i}` } });
    }).then(() => get("id"));
    expect(seen).toBeNull();
  }),
);

test("calls that are not awaited keep their order", () =>
  withSlowSyncs(async ({ clerk }) => {
    const { get, set, touch, destroy } = sessionsOf(clerk);
    const later = { cookie: { path: "/later" } };
    const calls = [get("id"), set("id", SESSION), get("id"), destroy("id"), get("id"), set("new", SESSION)];
    expect(await Promise.all(calls)).toEqual([null, undefined, SESSION, undefined, null, undefined]);
    await Promise.all([touch("new", SESSION), touch("new", SESSION), Promise.resolve().then(() => set("new", later))]);
    expect(await get("new")).toEqual(later);
  }));

test.each([
  [{}, 20],
  [{ minRenewalMs: 60_000 }, 0],
  [{ minRenewalMs: 1500 }, 1],
  [{ minRenewalMs: 60_000, ttlMs: 3000 }, 1],
])("with %o, 20 page views in two seconds make %i writes", (options, writes) =>
  withSlowSyncs(async ({ clerk, latencies }) => {
    const { set, touch } = sessionsOf(clerk, options);
    await set("id", SESSION);
    const renew = vi.spyOn(clerk, "touch");
    await latencies(20, 100, () => touch("id", SESSION));
    expect(renew).toHaveBeenCalledTimes(writes);
  }),
);

test("minRenewalMs skips neither a shorter lifetime nor a changed cookie", () =>
  withSlowSyncs(async ({ clerk }) => {
    await sessionsOf(clerk).set("id", SESSION);
    const { get, touch } = sessionsOf(clerk, { minRenewalMs: 60_000, ttlMs: 5000 });
    await touch("id", SESSION);
    expect((await clerk.entry("s/id"))?.ttlMs).toBe(5000);
    await touch("id", { cookie: { secure: true } });
    expect(await get("id")).toEqual({ ...SESSION, cookie: { secure: true } });
  }));
