// Differential tests: each adapter and its library's memory store get the same random calls and waits, in virtual time.
// Each exception here is a difference that docs/reference/adapters.md lists.
import { promisify } from "node:util";

import { MemoryStore } from "express-rate-limit";
import Keyv from "keyv";
import Keyv6 from "keyv6";
import { RateLimitStore } from "kvraft/express-rate-limit";
import { sessionStore } from "kvraft/express-session";
import { KeyvKvraft } from "kvraft/keyv";
import { simulateStore } from "kvraft/testing";
import { kvraftDriver } from "kvraft/unstorage";
import { createStorage } from "unstorage";
import { expect, test } from "vitest";

// Its memory store saves `setImmediate`, so it must load after kvraft/testing.
const { default: session } = await import("express-session");

const FIRST_SEED = Number(process.env.TEST_SEED ?? 1);
const SEEDS = process.env.TEST_DEPTH === "deep" ? 20 : 5;
const TICKS = 25;
const CALLS_PER_TICK = 10;
/** Calls are made at the start of a tick, and lifetimes end in its middle, so that latency decides no result. */
const TICK_MS = 20_000;
const LIFETIMES = [0.5, 1.5, 3.5].map((ticks) => ticks * TICK_MS);
const KEYS = ["a", "a:b", "a/b", "é%2F"];
const VALUES = ["", "text", "1", 0, false, null, [1], { nested: { a: "😀" } }];

/**
 * `open` returns the library's store and the adapter. Each of `calls` gets one of them, and the same random arguments.
 */
async function compare(open, calls) {
  const options = { servers: 1, limitMs: 2 * TICKS * TICK_MS, shrink: false };
  const run = async (cluster) => {
    const pick = (choices) => choices[Math.floor(Math.random() * choices.length)];
    const clerk = cluster.clerk();
    await clerk.put("ready", "");
    const [own, adapter] = open(clerk);
    const start = Date.now();
    const tickOf = (date) => date && Math.floor((new Date(date) - start) / TICK_MS);
    for (let tick = 1; tick <= TICKS; tick++) {
      for (let i = 0; i < CALLS_PER_TICK; i++) {
        const name = pick(Object.keys(calls));
        // Frequent clearing would leave nothing to expire.
        if (name === "clear" && Math.random() < 0.8) continue;
        const keys = KEYS.filter(() => pick([true, false]));
        const args = {
          key: pick(KEYS),
          keys,
          value: pick(VALUES),
          ttl: pick([...LIFETIMES, undefined, 0, -TICK_MS / 2]),
          tickOf,
        };
        const expected = await calls[name](own, args);
        expect(await calls[name](adapter, args), `tick ${tick}: ${name} ${JSON.stringify(args)}`).toEqual(expected);
      }
      await new Promise((resolve) => setTimeout(resolve, start + tick * TICK_MS - Date.now()));
    }
  };
  for (let i = 0; i < SEEDS; i++) await simulateStore({ ...options, seed: FIRST_SEED + i }, run);
}

test("express-session", () => {
  const call = (store, name, ...args) => promisify(store[name]).call(store, ...args);
  const fresh = ({ value, ttl }) => ({ value, cookie: new session.Cookie({ maxAge: ttl || null }) });
  const shown = (found, tickOf) =>
    found ? { ...found, cookie: { ...found.cookie, expires: tickOf(found.cookie.expires) } } : null;
  // The id of a session that has ended is not used again, so each store counts the sessions of each key.
  const endedCounts = new Map();
  const idOf = (store, key) => `${key} ${endedCounts.get(store)[key]}`;
  const end = (store, ...keys) => keys.forEach((key) => endedCounts.get(store)[key]++);
  const write = (name) => async (store, args) => {
    await call(store, name, idOf(store, args.key), fresh(args));
    if (args.ttl < 0) end(store, args.key);
  };
  const open = (clerk) => {
    const stores = [new session.MemoryStore(), sessionStore(session, clerk)];
    for (const store of stores) endedCounts.set(store, Object.fromEntries(KEYS.map((key) => [key, 0])));
    return stores;
  };
  return compare(open, {
    get: async (store, { key, tickOf }) => shown(await call(store, "get", idOf(store, key)), tickOf),
    set: write("set"),
    touch: write("touch"),
    visit: async (store, { key }) => {
      const loaded = await call(store, "load", idOf(store, key));
      if (loaded) await call(store, "touch", idOf(store, key), loaded.touch());
    },
    save: async (store, { key, value }) => {
      const loaded = await call(store, "load", idOf(store, key));
      if (loaded) await call(Object.assign(loaded, { value }), "save");
    },
    destroy: (store, { key }) => call(store, "destroy", idOf(store, key)).then(() => end(store, key)),
    length: (store) => call(store, "length"),
    all: async (store, { tickOf }) =>
      new Map(Object.entries(await call(store, "all")).map(([id, found]) => [id, shown(found, tickOf)])),
    clear: (store) => call(store, "clear").then(() => end(store, ...KEYS)),
  });
});

test("express-rate-limit", () => {
  const shown = (hits, tickOf) => hits && [hits.totalHits, tickOf(hits.resetTime)];
  const open = (clerk) => {
    const stores = [new MemoryStore(), new RateLimitStore(clerk)];
    for (const store of stores) store.init({ windowMs: LIFETIMES.at(-1) });
    return stores;
  };
  return compare(open, {
    get: async (store, { key, tickOf }) => shown(await store.get(key), tickOf),
    increment: async (store, { key, tickOf }) => shown(await store.increment(key), tickOf),
    decrement: async (store, { key }) => (await store.get(key)) && store.decrement(key),
    resetKey: (store, { key }) => store.resetKey(key),
    clear: (store) => store.resetAll(),
  });
});

test.each([
  [5, Keyv],
  [6, Keyv6],
])("Keyv %i", (version, Library) =>
  compare((clerk) => [new Library(), new Library({ store: new KeyvKvraft(clerk) })], {
    get: (keyv, { key }) => keyv.get(key),
    getMany: (keyv, { keys }) => keyv.getMany(keys),
    has: (keyv, { key }) => keyv.has(key),
    hasMany: (keyv, { keys }) => keyv.hasMany(keys),
    set: (keyv, { key, value, ttl }) => keyv.set(key, value, ttl),
    setMany: (keyv, { keys, value, ttl }) => keyv.setMany(keys.map((key) => ({ key, value, ttl }))),
    // The memory store drops an expired entry only when that is read.
    delete: (keyv, { key }) => keyv.get(key).then(() => keyv.delete(key)),
    deleteMany: async (keyv, { keys }) => {
      await keyv.getMany(keys);
      const existed = await keyv.deleteMany(keys);
      return version === 5 ? existed === true : existed;
    },
    iterator: async (keyv) => {
      const found = new Map();
      for await (const [key, value] of keyv.iterator()) found.set(key, value);
      return found;
    },
    clear: (keyv) => keyv.clear(),
  }),
);

test("unstorage", () =>
  compare((clerk) => [createStorage(), createStorage({ driver: kvraftDriver(clerk) })], {
    hasItem: (storage, { key }) => storage.hasItem(key),
    getItem: (storage, { key }) => storage.getItem(key),
    getItems: (storage, { keys }) => storage.getItems(keys),
    setItem: (storage, { key, value }) => storage.setItem(key, value),
    setItems: (storage, { keys, value }) => storage.setItems(keys.map((key) => ({ key, value }))),
    getItemRaw: (storage, { key }) => Promise.all([key, `raw:${key}`].map((each) => storage.getItemRaw(each))),
    setItemRaw: (storage, { key, value }) => storage.setItemRaw(`raw:${key}`, Buffer.from(String(value), "utf16le")),
    getMeta: (storage, { key }) => storage.getMeta(key),
    setMeta: (storage, { key, value }) => storage.setMeta(key, { value }),
    removeItem: (storage, { key, value }) => storage.removeItem(key, { removeMeta: Boolean(value) }),
    getKeys: async (storage, { keys: [base], value }) =>
      new Set(await storage.getKeys(base, value ? {} : { maxDepth: 1 })),
    clear: (storage, { key, value }) => storage.clear(value ? key : undefined),
  }));
