// @module-tag slow
// The session store's `compareAndSet`. The real plugin runs in test/package/adapters/fastify-session.test.mjs.

import { EventEmitter } from "node:events";
import { promisify } from "node:util";

import { describe, expect, onTestFinished, test, vi } from "vitest";

import { sessionStore } from "../../adapters/express-session.js";
import { wallClock } from "../../adapters/prefixed-keys.js";
import { makeClerk, type Clerk } from "../../kvraft/index.js";
import { openStore } from "../../server/index.js";
import { withSlowSyncs } from "../harness/sim/slow-syncs.js";

const session = (generation: string, fields = {}) => ({
  cookie: {},
  __fastifySessionMetadata: { generation },
  ...fields,
});

function sessionsOf(clerk: Clerk, options = {}, Store = EventEmitter) {
  const store = sessionStore({ Store }, clerk, { prefix: "s/", ...options });
  const names = ["get", "set", "compareAndSet", "destroy"];
  return Object.fromEntries(names.map((name) => [name, promisify(store[name]).bind(store)]));
}

/** Runs `rival` between the next save's read and its write. */
function beforeNextWrite(clerk: Clerk, rival: () => Promise<unknown>): void {
  vi.spyOn(clerk, "compare").mockImplementationOnce(async (...args) => {
    await rival();
    return await clerk.compare(...args);
  });
}

const outcomeOf = (call: Promise<void>) =>
  call.then(
    () => "saved",
    ({ code }) => code,
  );

test("a save needs the stored generation, which is the id if none is stored", () =>
  withSlowSyncs(async ({ clerk }) => {
    const { get, set, compareAndSet } = sessionsOf(clerk);
    expect(await outcomeOf(compareAndSet("id", "id", session("id")))).toBe("ENOENT");
    await set("id", { cookie: {} });
    expect(await outcomeOf(compareAndSet("id", "other", session("other")))).toBe("ENOENT");
    await compareAndSet("id", "id", session("next", { user: "ada" }));
    expect(await outcomeOf(compareAndSet("id", "id", session("id")))).toBe("ENOENT");
    expect(await get("id")).toEqual(session("next", { user: "ada" }));
  }));

describe.each([
  ["a renewal", session("first")],
  ["a change", session("first", { cart: 1 })],
  ["a regeneration", session("second")],
])("%s that has read the session", (_, saved) => {
  test("does not undo a logout", () =>
    withSlowSyncs(async ({ clerk }) => {
      const { get, set, compareAndSet, destroy } = sessionsOf(clerk);
      await set("id", session("first"));
      beforeNextWrite(clerk, () => destroy("id"));
      expect(await outcomeOf(compareAndSet("id", "first", saved))).toBe("ENOENT");
      expect(await get("id")).toBeNull();
    }));

  test("changes neither the data nor the TTL of the next generation", () =>
    withSlowSyncs(async ({ clerk }) => {
      const { get, set, compareAndSet } = sessionsOf(clerk);
      await set("id", session("first"));
      beforeNextWrite(clerk, () => sessionsOf(clerk, { ttlMs: 5000 }).compareAndSet("id", "first", session("rival")));
      expect(await outcomeOf(compareAndSet("id", "first", saved))).toBe("ENOENT");
      expect([await get("id"), (await clerk.entry("s/id")).ttlMs]).toEqual([session("rival"), 5000]);
    }));
});

test("a renewal does not undo a change that overtakes it", () =>
  withSlowSyncs(async ({ clerk }) => {
    const { get, set, compareAndSet } = sessionsOf(clerk);
    await set("id", session("id"));
    beforeNextWrite(clerk, () => compareAndSet("id", "id", session("id", { cart: 1 })));
    await compareAndSet("id", "id", session("id"));
    expect((await get("id")).cart).toBe(1);
  }));

test("a request can take back a change whose save it has not awaited", () =>
  withSlowSyncs(async ({ clerk }) => {
    const { get, set, compareAndSet } = sessionsOf(clerk);
    await set("id", session("id", { user: "ada" }));
    const own = session("id", { user: "admin" });
    const unawaited = compareAndSet("id", "id", own);
    own.user = "ada";
    await Promise.all([unawaited, compareAndSet("id", "id", own)]);
    expect((await get("id")).user).toBe("ada");
  }));

test("a regeneration is written although a change overtakes it", () =>
  withSlowSyncs(async ({ clerk }) => {
    const { get, set, compareAndSet } = sessionsOf(clerk);
    await set("id", session("id"));
    beforeNextWrite(clerk, () => compareAndSet("id", "id", session("id", { cart: 1 })));
    await compareAndSet("id", "id", session("next"));
    expect(await get("id")).toEqual(session("next"));
  }));

test.each([
  ["leave it unchanged", () => 0, 0],
  ["each change it", (i: number) => i, 299],
])("300 saves of one session that %s share their syncs, and the last one wins", (_, cartOf, last) =>
  withSlowSyncs(async ({ clerk, latencies }) => {
    const { get, set, compareAndSet } = sessionsOf(clerk);
    const transaction = vi.spyOn(clerk, "transaction");
    for (const gapMs of [0, 1, 2, 5]) {
      await set("id", session("id", { cart: 0 }));
      const times = await latencies(300, gapMs, (i) => compareAndSet("id", "id", session("id", { cart: cartOf(i) })));
      expect(Math.max(...times)).toBeLessThan(100);
      expect((await get("id")).cart).toBe(last);
    }
    expect(transaction).not.toHaveBeenCalled();
  }),
);

test("a stream of renewals from another process does not hold up a login", () =>
  withSlowSyncs(async ({ clerk, ends, latencies, runtime }) => {
    const other = sessionsOf(makeClerk(ends(), { runtime }));
    await other.set("id", session("id"));
    const renewals = latencies(300, 2, () => outcomeOf(other.compareAndSet("id", "id", session("id"))));
    await runtime.clock.sleep(100);
    const compare = vi.spyOn(clerk, "compare");
    await sessionsOf(clerk).compareAndSet("id", "id", session("next"));
    await renewals;
    expect(compare).toHaveBeenCalledTimes(1);
    expect(await other.get("id")).toEqual(session("next"));
  }));

test("a save follows the cookie: a new expiry changes only the TTL, and a past one deletes the session", () =>
  withSlowSyncs(async ({ clerk }) => {
    const now = vi.spyOn(wallClock, "now").mockReturnValue(0);
    onTestFinished(() => now.mockRestore());
    const lasting = (ms: number, settings = {}) =>
      session("id", { cookie: { expires: new Date(ms), originalExpires: new Date(ms - 1), ...settings } });
    const { get, set, compareAndSet } = sessionsOf(clerk);
    await set("id", lasting(5000));
    const { value } = await clerk.entry("s/id");

    await compareAndSet("id", "id", lasting(60_000));
    expect(await clerk.entry("s/id")).toMatchObject({ value, ttlMs: 60_000 });
    await compareAndSet("id", "id", lasting(60_000, { secure: true }));
    expect((await get("id")).cookie.secure).toBe(true);
    await compareAndSet("id", "id", lasting(0));
    expect(await get("id")).toBeNull();
  }));

test("if reads show no TTL, a renewal stores the cookie's expiry", () =>
  withSlowSyncs(async ({ clerk }) => {
    const now = vi.spyOn(wallClock, "now").mockReturnValue(0);
    onTestFinished(() => now.mockRestore());
    const entry = (key: string) => clerk.entry(key).then((found) => found && { ...found, remainingMs: undefined });
    const { get, set, compareAndSet } = sessionsOf({ ...clerk, entry });
    await set("id", session("id", { cookie: { expires: new Date(5000) } }));
    await compareAndSet("id", "id", session("id", { cookie: { expires: new Date(60_000) } }));
    expect(Date.parse((await get("id")).cookie.expires)).toBe(60_000);
  }));

// The plugin would regenerate such a session, and answer with an error if the key is deleted meanwhile.
test("a session whose time is up is missing, even before its key is deleted", () =>
  withSlowSyncs(async ({ clerk }) => {
    const entry = (key: string) => clerk.entry(key).then((found) => found && { ...found, remainingMs: 0 });
    const { get, set } = sessionsOf({ ...clerk, entry });
    await set("id", session("id"));
    expect(await get("id")).toBeNull();
  }));

test("minRenewalMs skips a renewal that gains little, but no change", () =>
  withSlowSyncs(async ({ clerk, runtime }) => {
    const { set, compareAndSet } = sessionsOf(clerk, { minRenewalMs: 2000 });
    const writesAfter = async (fields: object) => {
      await compareAndSet("id", "id", session("id", fields));
      return (await clerk.entry("s/id")).version;
    };
    await set("id", session("id"));
    expect([await writesAfter({}), await writesAfter({ cart: 1 })]).toEqual([1, 2]);
    await runtime.clock.sleep(3000);
    expect(await writesAfter({ cart: 1 })).toBe(3);
  }));

test("a save fails, instead of retrying forever, if a wrapper changes the keys of entry but not those of compare", () =>
  withSlowSyncs(async ({ clerk }) => {
    await clerk.putJSON("tenant/s/id", session("id"));
    const { compareAndSet } = sessionsOf({ ...clerk, entry: (key) => clerk.entry(`tenant/${key}`) });
    await expect(compareAndSet("id", "id", session("next"))).rejects.toThrow("wrap both alike");
  }));

test("a session of a megabyte can be renewed and changed", async () => {
  await using kv = await openStore();
  const { get, set, compareAndSet } = sessionsOf(kv);
  const large = session("id", { cart: "x".repeat(1_040_000) });
  await set("id", large);
  await compareAndSet("id", "id", large);
  await compareAndSet("id", "id", { ...large, user: "ada" });
  expect((await get("id")).user).toBe("ada");
});

describe("a subclass of a memory store", () => {
  class MemoryStore extends EventEmitter {
    get(_id, done) {
      done(new Error("read from memory"));
    }
    compareAndSet(_id, _generation, _session, done) {
      done(new Error("written to memory"));
    }
  }

  test("keeps its methods, and saves to kvraft", () =>
    withSlowSyncs(async ({ clerk }) => {
      class Store extends MemoryStore {
        userOf = async (id) => (await promisify(this.get)(id)).user;
      }
      const { set, compareAndSet } = sessionsOf(clerk, {}, Store);
      await set("id", session("id"));
      await compareAndSet("id", "id", session("id", { user: "ada" }));
      expect(await sessionStore({ Store }, clerk, { prefix: "s/" }).userOf("id")).toBe("ada");
    }));
});
