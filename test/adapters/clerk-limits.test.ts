// @module-tag slow
// The adapters under the Clerk's own rules: its timeouts, its `close`, and a program's wrappers.

import { EventEmitter } from "node:events";
import { promisify } from "node:util";

import { describe, expect, onTestFinished, test, vi } from "vitest";

import { RateLimitStore } from "../../adapters/express-rate-limit.js";
import { sessionStore } from "../../adapters/express-session.js";
import { KeyvKvraft } from "../../adapters/keyv.js";
import { wallClock } from "../../adapters/prefixed-keys.js";
import { kvraftDriver } from "../../adapters/unstorage.js";
import { makeClerk } from "../../kvraft/index.js";
import { withDefaultTimeout } from "../../kvraft/internal.js";
import { countKeys, openStore } from "../../server/index.js";
import { withSlowSyncs } from "../harness/sim/slow-syncs.js";

const SESSION = { cookie: {}, user: "ada" };

function sessionsOf(clerk, options = {}) {
  const store = sessionStore({ Store: EventEmitter }, clerk, { prefix: "s/", ...options });
  const names = ["get", "set", "touch", "compareAndSet", "all", "length", "clear"];
  return Object.fromEntries(names.map((name) => [name, promisify(store[name])]));
}

function freezeDate() {
  const now = vi.spyOn(wallClock, "now").mockReturnValue(0);
  onTestFinished(() => now.mockRestore());
}

const codeOf = (call) =>
  call.then(
    () => "ok",
    ({ code }) => code,
  );

describe.each(["adapter", "Clerk"])("with a timeout of the %s", (owner) => {
  /** Each starts a read with a write behind it, so that the next read has to wait. */
  const ADAPTERS = {
    sessions: (clerk, options) => {
      const { get, touch } = sessionsOf(clerk, options);
      return { block: () => [touch("id", SESSION)], get: () => get("id") };
    },
    "rate limits": (clerk, options) => {
      const store = new RateLimitStore(clerk, options);
      return { block: () => [store.get("id"), store.resetKey("id")], get: () => store.get("id") };
    },
  };

  test.each([
    ["sessions", 1300, "ok"],
    ["sessions", 5000, "TIMEOUT"],
    ["rate limits", 1300, "ok"],
    ["rate limits", 5000, "TIMEOUT"],
  ])("a waiting read of %s has just its own time in an outage of %i ms", (name, outageMs, outcome) =>
    withSlowSyncs(async ({ runtime, ends }) => {
      const { clock } = runtime;
      const backAt = clock.now() + outageMs;
      const stalled = ends().map((end) => ({
        call: (...args) => clock.sleep(Math.max(0, backAt - clock.now())).then(() => end.call(...args)),
      }));
      const clerk = withDefaultTimeout(makeClerk(stalled, { runtime }), owner === "Clerk" ? 1000 : Infinity);
      const { block, get } = ADAPTERS[name](clerk, owner === "adapter" ? { timeoutMs: 1000 } : {});
      const earlier = Promise.all(block().map(codeOf));
      await clock.sleep(900);
      const beganAt = clock.now();
      expect(await codeOf(get())).toBe(outcome);
      expect(clock.now() - beganAt).toBeCloseTo(outcome === "ok" ? 400 : 1000, outcome === "ok" ? -3 : 2);
      expect(new Set(await earlier)).toEqual(new Set(["TIMEOUT"]));
    }),
  );
});

const CALLS_OF_SEVERAL_STEPS = {
  "overlapping calls of a session": (kv) => {
    const { touch, get } = sessionsOf(kv);
    return Promise.all([touch("id", SESSION), touch("id", SESSION), get("id")]);
  },
  "a touch that changes the cookie": (kv) => sessionsOf(kv).touch("id", { cookie: { path: "/new" } }),
  "a touch that reads first": (kv) => sessionsOf(kv, { minRenewalMs: 1, ttlMs: 5000 }).touch("id", SESSION),
  compareAndSet: (kv) => sessionsOf(kv).compareAndSet("id", "id", { ...SESSION, user: "bob" }),
  "all of sessions": (kv) => sessionsOf(kv).all(),
  "length of sessions": (kv) => sessionsOf(kv).length(),
  "clear of sessions": (kv) => sessionsOf(kv).clear(),
  "increment and get": (kv) => {
    const store = new RateLimitStore(kv, { prefix: "r/" });
    return Promise.all([store.get("id"), store.increment("id"), store.get("id")]);
  },
  decrement: (kv) => new RateLimitStore(kv, { prefix: "r/" }).decrement("id"),
  resetAll: (kv) => new RateLimitStore(kv, { prefix: "s/" }).resetAll(),
  "clear of Keyv": (kv) => new KeyvKvraft(kv, { prefix: "s/" }).clear(),
  getKeys: (kv) => kvraftDriver(kv, { prefix: "s/" }).getKeys(),
  "clear of unstorage": (kv) => kvraftDriver(kv, { prefix: "s/" }).clear(),
};

test.each(Object.entries(CALLS_OF_SEVERAL_STEPS))("close finishes %s, and refuses later calls", async (_, call) => {
  freezeDate();
  const kv = await openStore();
  await sessionsOf(kv).set("id", SESSION);
  const outcome = codeOf(call(kv));
  const closing = kv.close();
  const later = [call(kv), kv.put("k", ""), kv.list(""), kv.scan("")[Symbol.asyncIterator]().next(), countKeys(kv, "")];
  expect(new Set(await Promise.all(later.map(codeOf)))).toEqual(new Set(["CLOSED"]));
  await closing;
  expect(await outcome).toBe("ok");
});

test("the calls of a session keep their order while its Clerk is promised", () =>
  withSlowSyncs(async ({ clerk }) => {
    const { get, set, touch } = sessionsOf(Promise.resolve(clerk));
    const [, found] = await Promise.all([touch("id", SESSION), get("id"), set("id", SESSION)]);
    expect(found).toBeNull();
  }));

const WRAPPERS = {
  "a proxy": (kv, methods) => new Proxy(kv, { get: (target, name) => methods[name] ?? target[name] }),
  "an heir": (kv, methods) => Object.assign(Object.create(kv), methods),
  "a copy": (kv, methods) => ({ ...kv, ...methods }),
  "replaced methods": (kv, methods) => Object.assign(kv, methods),
};

test.each(Object.entries(WRAPPERS))("%s may change keys and values, and gets whole entries", async (_, wrap) => {
  await using kv = await openStore();
  const { put, entry, scan } = kv;
  const seen = [];
  const wrapper = wrap(kv, {
    put: (key, value, options) => put(`tenant/${key}`, btoa(value), options),
    entry: async (key, options) => {
      const found = await entry(`tenant/${key}`, options);
      seen.push(found);
      return found && { ...found, key, value: atob(found.value) };
    },
    async *scan(prefix, options) {
      for await (const found of scan(`tenant/${prefix}`, options)) {
        yield { ...found, key: found.key.slice("tenant/".length) };
      }
    },
  });
  const driver = kvraftDriver(wrapper, { prefix: "items/", ttl: 60 });
  const [, value] = await Promise.all([driver.setItem("a", "1"), driver.getItem("a"), driver.setItem("a", "2")]);
  expect(value).toBe("1");
  expect(seen).toMatchObject([{ version: 1, created: 1, modified: 1, ttlMs: 60_000 }]);
  expect(await driver.getKeys()).toEqual(["a"]);
  expect(await countKeys(wrapper, "items/")).toBe(1);
  const sessions = sessionsOf(wrapper);
  await sessions.set("id", SESSION);
  expect(await sessions.get("id")).toEqual(SESSION);
});

test("a read of only the value passes the Clerk's interceptors", async () => {
  await using kv = withDefaultTimeout(await openStore(), 0);
  await expect(new KeyvKvraft(kv).get("a")).rejects.toThrow("entry did not finish within 0 ms");
});
