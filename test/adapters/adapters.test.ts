// The adapters against simulated stores. CI also runs them under their real libraries; see test/package/adapters/.

import { EventEmitter } from "node:events";
import { promisify } from "node:util";
import { runInNewContext } from "node:vm";

import { describe, expect, onTestFinished, test, vi } from "vitest";

import { RateLimitStore } from "../../adapters/express-rate-limit.js";
import { sessionStore } from "../../adapters/express-session.js";
import { KeyvKvraft } from "../../adapters/keyv.js";
import { wallClock } from "../../adapters/prefixed-keys.js";
import configuredDriver, { kvraftDriver } from "../../adapters/unstorage.js";
import type { Clerk } from "../../kvraft/index.js";
import { KvClient } from "../../server/index.js";
import { shardOf } from "../../shards/index.js";
import { socketsOf } from "../../sim/internal.js";
import type { NodeCluster } from "../../tools/sweep/nodes/index.js";
import { withNodes } from "../harness/sim/node-story.js";
import { shardedStory, SHARDS } from "../harness/sim/sharded-nodes.js";

const SESSION = { cookie: {}, user: "ada" };

function sessionsOf(clerk: Clerk, options = {}) {
  const store = sessionStore({ Store: EventEmitter }, clerk, options);
  const names = ["get", "set", "touch", "destroy", "all", "length", "clear"];
  return Object.fromEntries(names.map((name) => [name, promisify(store[name])]));
}

/** Each adapter as three calls: store a name, look for it, and clear. */
const ADAPTERS = {
  keyv: (clerk, options, namespace?: string) => {
    const store = new KeyvKvraft(clerk, options);
    if (namespace !== undefined) store.namespace = namespace;
    return { add: (name) => store.set(name, "v"), has: (name) => store.has(name), clear: () => store.clear() };
  },
  unstorage: (clerk, options) => {
    const driver = kvraftDriver(clerk, options);
    return { add: (name) => driver.setItem(name, "v"), has: driver.hasItem, clear: () => driver.clear() };
  },
  sessions: (clerk, options) => {
    const { set, get, clear } = sessionsOf(clerk, options);
    return { add: (name) => set(name, SESSION), has: async (name) => (await get(name)) !== null, clear };
  },
  "rate limits": (clerk, options) => {
    const store = new RateLimitStore(clerk, options);
    const has = async (name) => (await store.get(name)) !== undefined;
    return { add: (name) => store.increment(name), has, clear: () => store.resetAll() };
  },
};

function useVirtualDate({ runtime }: NodeCluster): void {
  const now = vi.spyOn(wallClock, "now").mockImplementation(() => Math.floor(runtime.clock.now()));
  onTestFinished(() => now.mockRestore());
}

function story(tell: (clerk: Clerk, sleep: (ms: number) => Promise<void>) => Promise<void>, settings = {}) {
  return () =>
    withNodes(
      async (cluster) => {
        useVirtualDate(cluster);
        await cluster.startAll();
        await tell(cluster.connect().clerk, (ms) => cluster.runtime.clock.sleep(ms));
      },
      { nodes: 1, settings },
    );
}

/** Lists the keys, apart from the markers of destroyed sessions. */
async function keysOf(clerk: Clerk, prefix = ""): Promise<string[]> {
  const keys = [];
  for await (const { key } of clerk.scan(prefix)) if (!key.endsWith("/%destroyed")) keys.push(key);
  return keys;
}

describe("every adapter", () => {
  const NAMES = ["", "a", "login/a", "login%2Fa", "login:a", "::1", "é😀"];

  test(
    "keeps apart any names under nested prefixes, and clears only its own, in a sharded store",
    { tags: "slow" },
    shardedStory(async (nodes) => {
      useVirtualDate(nodes.machines);
      const { clerk } = await nodes.startStore();
      await clerk.put("application", "");
      for (const [kind, make] of Object.entries(ADAPTERS)) {
        for (const separator of ["/", ":"]) {
          const outer = make(clerk, { prefix: `app${separator}` });
          const inner = make(clerk, { prefix: `app${separator}login${separator}` });
          await Promise.all(NAMES.map(outer.add));
          expect(await inner.has("a"), kind).toBe(false);
          const shards = new Set((await keysOf(clerk, `app${separator}`)).map((key) => shardOf(key, SHARDS)));
          expect(shards.size > 1, kind).toBe(separator === ":");
          await inner.add("a");
          expect(await keysOf(clerk), kind).toHaveLength(NAMES.length + 2);
          await outer.clear();
          expect(await Promise.all(NAMES.map(outer.has)), kind).not.toContain(true);
          expect(await inner.has("a"), kind).toBe(true);
          await inner.clear();
          expect(await keysOf(clerk), kind).toEqual(["application"]);
        }
      }
    }),
  );

  test(
    "refuses a prefix that could match other keys, and a clerk that was not awaited",
    story(async (clerk) => {
      for (const make of Object.values(ADAPTERS)) {
        for (const prefix of ["", "app", 7]) expect(() => make(clerk, { prefix })).toThrow('ends with "/" or ":"');
        // Its keys would also be names under "app/".
        expect(() => make(clerk, { prefix: "app/login:" })).toThrow('write "app/login/"');
        expect(() => make(clerk, { prefix: "locks/" })).toThrow("choose another prefix");
        expect(() => make({ clerk }, {})).toThrow("needs a Clerk or a promise of one");
      }
      expect(() => sessionStore(clerk as never, clerk)).toThrow("write sessionStore(session, clerk)");
    }),
  );

  test(
    "refuses an option that it does not know",
    story(async (clerk) => {
      for (const make of Object.values(ADAPTERS)) {
        expect(() => make(clerk, { color: "red" })).toThrow("no option color");
      }
      expect(() => configuredDriver({ dataDir: "data", color: "red" } as never)).toThrow("color");
    }),
  );

  test("fails after its timeoutMs while the cluster is down", () =>
    withNodes(async (cluster) => {
      for (const make of Object.values(ADAPTERS)) {
        const { add, has, clear } = make(cluster.connect().clerk, { timeoutMs: 500 });
        for (const call of [add("a"), has("a"), clear()].map((each) => each.catch(({ code }) => code))) {
          expect(await call).toBe("TIMEOUT");
        }
      }
    }));
});

describe.each(Object.entries(ADAPTERS))("%s with a promise of a Clerk", (_, make) => {
  test(
    "holds the calls until it is there, in their order",
    story(async (clerk, sleep) => {
      const promised = sleep(1000).then(() => clerk);
      const { add, has, clear } = make(promised, {});
      const onArrival = promised.then(() => has("a"));
      const [before, , after] = await Promise.all([has("a"), add("a"), has("a")]);
      expect([before, after, await onArrival]).toEqual([false, true, true]);
      await clear();
      expect(await has("a")).toBe(false);
    }),
  );

  test("fails each call if none comes", async () => {
    const cases = [
      [() => Promise.reject(new Error("no store")), { message: "no store" }],
      [() => Promise.resolve({}), { code: "INVALID_ARGUMENT" }],
      [() => new Promise(() => {}), { code: "TIMEOUT", maybeApplied: false }],
    ] as const;
    for (const [promise, error] of cases) {
      const { add, has, clear } = make(promise(), { timeoutMs: 1 });
      for (const call of [() => add("a"), () => has("a"), clear]) await expect(call()).rejects.toMatchObject(error);
    }
  });
});

describe("unstorage's options", { tags: "slow" }, () => {
  test(
    "give the default TTL to the items that name none",
    story(async (clerk, sleep) => {
      const driver = kvraftDriver(clerk, { prefix: "pages/", ttl: 2 });
      await driver.setItem("text", "v", {});
      await driver.setItemRaw("bytes", new Uint8Array(1));
      await driver.setItem("longer", "v", { ttl: 60 });
      await driver.setItem("permanent", "v", { ttl: 0 });
      await kvraftDriver(clerk, { prefix: "pages/" }).setItem("without a default", "v");
      await sleep(3000);
      expect(await driver.getKeys()).toEqual(["longer", "permanent", "without a default"]);
    }),
  );

  test.each(["1h", "", " ", NaN, true, false, {}])("refuse the TTL %o, and store nothing", (ttl) =>
    story(async (clerk) => {
      const refusal = "ttl must be a number of seconds";
      expect(() => kvraftDriver(clerk, { ttl } as never)).toThrow(refusal);
      expect(() => configuredDriver({ dataDir: "data", ttl } as never)).toThrow(refusal);
      await expect(kvraftDriver(clerk).setItem("a", "v", { ttl } as never)).rejects.toThrow(refusal);
      expect(await keysOf(clerk)).toEqual([]);
    })(),
  );

  test(
    "take a TTL as text, refuse a negative default, and leave other drivers' options alone",
    story(async (clerk) => {
      expect(() => kvraftDriver(clerk, { ttl: -1 })).toThrow("ttl must be a number of seconds");
      const driver = kvraftDriver(clerk, { ttl: "60" } as never);
      await driver.setItem("a", "v", { maxDepth: 1 } as never);
      expect(await driver.getMeta("a")).toEqual({ ttl: 60 });
    }),
  );

  test.each([{}, { nodes: undefined }, { dataDir: "data", nodes: "127.0.0.1:7001" }])(
    "%j name no one store",
    (options) => {
      expect(() => configuredDriver(options as never)).toThrow("needs either dataDir or nodes");
    },
  );

  test("name a cluster, to which the driver stays connected only while it is used or watches", () =>
    withNodes(async (cluster) => {
      await cluster.startAll();
      const { addresses: nodes, runtime, secret } = cluster;
      using closing = vi.spyOn(KvClient.prototype, Symbol.asyncDispose);
      const driver = configuredDriver({ nodes, secret, runtime, sockets: socketsOf(cluster.cluster.client(9)) });
      await driver.setItem("a", "v");
      await runtime.clock.sleep(10_000);
      expect(closing).toHaveBeenCalledTimes(1);

      const listener = vi.fn<(event: string, key: string) => void>();
      await driver.watch(listener);
      await runtime.clock.sleep(10_000);
      await cluster.connect().clerk.delete("unstorage/a");
      await cluster.until(() => listener.mock.calls.length > 0);
      expect(listener.mock.calls).toEqual([["remove", "a"]]);
      await driver.dispose();
      expect(closing).toHaveBeenCalledTimes(2);
    }));
});

describe("the rate limit", () => {
  test(
    "counts concurrent requests exactly, and begins a new window when the first has ended",
    story(async (clerk, sleep) => {
      const store = new RateLimitStore(clerk);
      store.init({ windowMs: 10_000 });
      const hits = await Promise.all([1, 2, 3].map(() => store.increment(42)));
      expect(hits.map(({ totalHits }) => totalHits)).toEqual([1, 2, 3]);
      await sleep(6000);
      const { totalHits, resetTime } = await store.increment("42");
      expect([totalHits, Math.round((resetTime.getTime() - wallClock.now()) / 1000)]).toEqual([4, 4]);
      await sleep(5000);
      expect(await store.increment("42")).toMatchObject({ totalHits: 1 });
    }),
  );

  test(
    "ends the window of a counter that was written without a TTL",
    story(async (clerk, sleep) => {
      const store = new RateLimitStore(clerk);
      await clerk.put("rate-limit/a", "99");
      const { totalHits, resetTime } = await store.increment("a");
      expect([totalHits, resetTime.getTime() - wallClock.now()]).toEqual([100, 60_000]);
      await sleep(61_000);
      expect(await store.increment("a")).toMatchObject({ totalHits: 1 });
    }),
  );

  test(
    "gives no credit, and leaves no key, for a request that is taken back after its window",
    story(async (clerk, sleep) => {
      const store = new RateLimitStore(clerk);
      await store.decrement("a");
      await store.increment("a");
      await store.increment("a");
      await store.decrement("a");
      expect(await store.get("a")).toMatchObject({ totalHits: 1 });
      await sleep(61_000);
      expect(await keysOf(clerk)).toEqual([]);
    }),
  );

  test(
    "warns once if a limiter's refunds find the store closed, and rejects other failures",
    story(async (clerk) => {
      using warn = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
      const [limited, direct] = ["a/", "b/"].map((prefix) => new RateLimitStore(clerk, { prefix }));
      limited.init({ windowMs: 1000 });
      await clerk.put("a/text", "no number");
      await expect(limited.decrement("text")).rejects.toMatchObject({ code: "NOT_INTEGER" });
      await clerk.close();
      await Promise.all([limited.decrement("ada"), limited.decrement("bob")]);
      expect(warn.mock.calls).toEqual([[expect.stringContaining("a refund of the rate limit on a/"), "KvraftWarning"]]);
      await expect(direct.decrement("ada")).rejects.toMatchObject({ code: "CLOSED" });
    }),
  );
});

describe("a session", () => {
  const lasting = (ms: number) => ({ cookie: { expires: new Date(wallClock.now() + ms) } });

  test(
    "lasts as long as its cookie, or for ttlMs if that has no end",
    story(async (clerk, sleep) => {
      const { set, touch, all, length } = sessionsOf(clerk, { ttlMs: 20_000 });
      await Promise.all([
        set("open", SESSION),
        set("past", lasting(-1)),
        set("used", lasting(5000)),
        set("idle", lasting(5000)),
      ]);
      await touch("used", lasting(60_000));
      await sleep(10_000);
      expect(Object.keys(await all())).toEqual(["open", "used"]);
      await sleep(20_000);
      expect(await length()).toBe(1);
    }),
  );

  test(
    "is neither rewritten nor brought back by a slow request that only touches it",
    story(async (clerk) => {
      const { get, set, touch, destroy } = sessionsOf(clerk);
      await set("s", SESSION);
      await touch("s", { ...SESSION, user: "outdated" });
      expect(await get("s")).toEqual(SESSION);
      await destroy("s");
      await touch("s", SESSION);
      expect(await get("s")).toBeNull();
    }),
  );
});

describe("the driver of unstorage", () => {
  test(
    "stores bytes, lists by base, and takes TTLs in seconds",
    story(async (clerk, sleep) => {
      const driver = kvraftDriver(clerk);
      await driver.setItemRaw("a:bytes", Uint8Array.of(0, 255).buffer, { ttl: 30 });
      await driver.setItem("b:text", "");
      expect(await driver.getItemRaw("a:bytes")).toEqual(Buffer.of(0, 255));
      expect([await driver.getKeys("a:"), await driver.getMeta("a:bytes")]).toEqual([["a:bytes"], { ttl: 30 }]);
      await sleep(31_000);
      expect([await driver.getKeys(), await driver.getItem("b:text")]).toEqual([["b:text"], ""]);
      await expect(driver.setItemRaw("c", {})).rejects.toThrow("a string or bytes");
    }),
  );

  test(
    "reports writes and expiries until it is disposed of",
    story(async (clerk, sleep) => {
      const driver = kvraftDriver(clerk);
      const events = [];
      await driver.watch((event, key) => events.push(`${event} ${key}`));
      await kvraftDriver(clerk, { prefix: "unstorage/" }).setItem("a", "1", { ttl: 1 });
      await kvraftDriver(clerk, { prefix: "unstorage/other/" }).setItem("b", "1");
      await sleep(3000);
      driver.dispose();
      await driver.setItem("c", "1");
      await sleep(1000);
      expect(events).toEqual(["update a", "remove a"]);
    }),
  );

  test(
    "warns of a listener that fails, and goes on",
    story(async (clerk, sleep) => {
      const warn = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
      onTestFinished(() => warn.mockRestore());
      const driver = kvraftDriver(clerk);
      await driver.watch((_event, key) => {
        if (key === "a") throw new Error("thrown");
        return Promise.reject(new Error("rejected"));
      });
      await driver.setItem("a", "");
      await driver.setItem("b", "");
      await sleep(1000);
      driver.dispose();
      expect(warn.mock.calls.join()).toMatch(/thrown.*rejected/);
    }),
  );

  test(
    "goes on with the items that have changed if its watch falls behind compaction",
    story(
      async (clerk, sleep) => {
        const writer = kvraftDriver(clerk, { prefix: "unstorage/" });
        await writer.setItem("same", "");
        await writer.setItem("gone", "");
        const watch = clerk.watch.bind(clerk);
        // The watch begins late, as if it had been cut off.
        clerk.watch = async function* (prefix, options) {
          await sleep(10_000);
          yield* watch(prefix, options);
        };
        const events = [];
        await kvraftDriver(clerk).watch((event, key) => events.push(`${event} ${key}`));
        await writer.removeItem("gone");
        for (let i = 0; i < 100; i++) await writer.setItem("busy", String(i).repeat(1000));
        await sleep(30_000);
        await writer.setItem("later", "");
        await sleep(1000);
        expect(events).toEqual(["remove gone", "update busy", "update later"]);
      },
      { maxHistoryBytes: 65_536 },
    ),
  );
});

const SECOND_STORE = "give this one a prefix of its own";

describe.each(Object.entries(ADAPTERS))("%s without a prefix", { tags: "slow" }, (kind, make) => {
  /** Keyv gives its store a namespace. */
  const open = (clerk, options = {}) => make(clerk, options, "keyv");

  test(
    "refuses a second store that is made together with the first",
    story(async (clerk) => {
      const first = open(clerk);
      expect(() => open(clerk)).toThrow(SECOND_STORE);
      await first.add("a");
      expect(await first.has("a")).toBe(true);
    }),
  );

  test(
    "refuses the second store's calls if both have promises of one Clerk",
    story(async (clerk) => {
      const first = open(Promise.resolve(clerk));
      const second = open(Promise.resolve(clerk));
      await expect(second.add("b")).rejects.toThrow(SECOND_STORE);
      await first.add("a");
      expect(await keysOf(clerk)).toHaveLength(1);
    }),
  );

  test(
    "works in an application that is made again and again",
    story(async (clerk, sleep) => {
      for (const name of ["a", "b", "c"]) {
        open(clerk);
        await sleep(0);
        await open(clerk).add(name);
      }
      expect(await open(clerk).has("a")).toBe(true);
    }),
  );

  test(
    kind === "sessions"
      ? "serves the requests that outlast a reload"
      : "fails the late calls of a store that a newer one has replaced",
    story(async (clerk, sleep) => {
      const first = open(clerk);
      await sleep(0);
      const second = open(clerk);
      await first.add("before the second is used");
      await second.add("a");
      const outcome = await first.add("late").then(() => "added", String);
      expect(outcome).toContain(kind === "sessions" ? "added" : SECOND_STORE);
      await second.add("b");
      expect([await second.has("b"), await second.has("late")]).toEqual([true, kind === "sessions"]);
    }),
  );

  test(
    "shares its keys with stores that name its prefix",
    story(async (clerk) => {
      const prefix = { keyv: "keyv/", unstorage: "unstorage/", sessions: "sessions/", "rate limits": "rate-limit/" }[
        kind
      ];
      const stores = [open(clerk), open(clerk, { prefix }), open(clerk, { prefix })];
      await stores[1].add("a");
      expect(await Promise.all(stores.map(({ has }) => has("a")))).toEqual([true, true, true]);
    }),
  );
});

test(
  "a later store without a prefix may read and reset a limiter's counters",
  story(async (clerk) => {
    const login = new RateLimitStore(clerk);
    await login.increment("a");
    const admin = new RateLimitStore(clerk);
    await login.increment("a");
    expect(await admin.get("a")).toMatchObject({ totalHits: 2 });
    await admin.resetKey("a");
    expect(await login.increment("a")).toMatchObject({ totalHits: 1 });
  }),
);

describe("Keyv's namespaces", () => {
  /** Does what the constructor of a Keyv does with its store. */
  function adopt(this: EventEmitter, store: KeyvKvraft, namespace: string) {
    store.on("error", (error) => this.emit("error", error));
    return Object.assign(store, { namespace });
  }

  test(
    "may change on a store to which the program listens",
    story(async (clerk) => {
      const store = adopt(new KeyvKvraft(clerk), "keyv").on("error", () => {});
      store.namespace = "pages";
      await store.set("k", "v");
      expect(await keysOf(clerk)).toEqual(["keyv/pages/k"]);
    }),
  );

  test(
    "keep stores without a prefix apart, also if each is renamed",
    story(async (clerk) => {
      const stores = ["a", "b"].map((namespace) => Object.assign(adopt(new KeyvKvraft(clerk), "keyv"), { namespace }));
      for (const store of stores) await store.set("k", "v");
      expect(await keysOf(clerk)).toEqual(["keyv/a/k", "keyv/b/k"]);
    }),
  );

  test(
    "may not differ on one store, which keeps the first",
    story(async (clerk) => {
      const store = new KeyvKvraft(clerk, { prefix: "cache/" }).on("error", () => {});
      await adopt(adopt(store, "tokens"), "tokens").set("a", "kept");
      expect(() => adopt(store, "pages")).toThrow("give each Keyv its own KeyvKvraft");
      expect(await store.get("a")).toBe("kept");
    }),
  );
});

test(
  "unstorage copies bytes of any realm before its Clerk arrives, and keeps a byte order mark",
  story(async (clerk) => {
    const driver = kvraftDriver(Promise.resolve(clerk));
    const bytes = runInNewContext("Uint8Array.of(0xef, 0xbb, 0xbf, 0x61)");
    const calls = [driver.setItemRaw("view", bytes), driver.setItemRaw("buffer", bytes.buffer)];
    bytes.fill(0);
    await Promise.all(calls);
    expect([await driver.getItem("view"), await driver.getItem("buffer")]).toEqual(["\ufeffa", "\ufeffa"]);
  }),
);
