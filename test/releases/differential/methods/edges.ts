// Calls at the edges of the API: with their options left out, and with values exactly at a limit and one beyond it.

import { EventEmitter } from "node:events";
import { promisify } from "node:util";

import type { Clerk, Entry, Lock } from "../../../../kvraft/index.js";
import { collect, edge, HOUR_MS, outcomeOf, type Method, type Methods, type Targets } from "./method.js";
import { itemsAround } from "./watches.js";

// The manual states these limits. They are not imported, because the programs must not follow a change of the code.
const DEFAULT_MAX_VALUE_BYTES = 8 << 20;
const MAX_TTL_MS = 100 * 365 * 24 * HOUR_MS;
const MIN_LOCK_TTL_MS = 100;
const MAX_TRANSACTION_KEYS = 10_000;
const MAX_TRANSACTION_LISTS = 128;

/** Returns the keys with this prefix and their TTLs. */
async function entriesIn({ clerk }: Targets, prefix: string): Promise<Entry[]> {
  return (await clerk.list(prefix, { withTtl: true })).entries;
}

/** Shows a lock's entry, which has its TTL and its value. */
function holding(acquire: (clerk: Clerk, name: string) => Promise<Lock | null>): Method {
  return edge(async (targets, { key }) => {
    await using _lock = await acquire(targets.clerk, key);
    return await entriesIn(targets, "locks/");
  });
}

const DEFAULTS: Methods = {
  "clerk.lock without options": holding((clerk, name) => clerk.lock(name)),
  "clerk.tryLock without options": holding((clerk, name) => clerk.tryLock(name)),
  "clerk.semaphore without options": holding((clerk, name) => clerk.semaphore(name, 1)),
  "clerk.elect without options": holding((clerk, name) => clerk.elect(name, "candidate")),
  "clerk.withLock without options": edge((targets, { key }) =>
    targets.clerk.withLock(key, () => entriesIn(targets, "locks/")),
  ),
  "clerk.lease without options": edge(async ({ clerk }, { key, value }) => {
    await using lease = await clerk.lease();
    await clerk.put(key, value, { lease });
    return await clerk.entry(key);
  }),
  "clerk.increment without an amount": edge(({ clerk }, { key }) => clerk.increment(`counters/${key}`)),
  "clerk.scan without options": edge(({ clerk }, { key }) => collect(clerk.scan(key))),
  "clerk.watch without options": edge(async ({ clerk, sleep }, { key, value }) => {
    await clerk.put(key, "before the watch");
    const changes = itemsAround(clerk.watch(key), [], () => sleep(0));
    await sleep(100);
    await clerk.put(key, value);
    return await changes;
  }),
  "keyv.set without options": edge(async (targets, { key, value }) => {
    await new (targets.load("kvraft/keyv").KeyvKvraft)(targets.clerk).set(key, value);
    return await entriesIn(targets, "keyv/");
  }),
  "unstorage.setItem without options": edge(async (targets, { key, value }) => {
    await targets.load("kvraft/unstorage").kvraftDriver(targets.clerk).setItem(key, value);
    return await entriesIn(targets, "unstorage/");
  }),
  "sessions.set without options": edge(async (targets, { key, value }) => {
    const store = targets.load("kvraft/express-session").sessionStore({ Store: EventEmitter }, targets.clerk);
    await promisify(store.set.bind(store))(key, { cookie: {}, user: value });
    return await entriesIn(targets, "sessions/");
  }),
  "sessions.compareAndSet without options": edge(async (targets, { key, value }) => {
    const store = targets.load("kvraft/express-session").sessionStore({ Store: EventEmitter }, targets.clerk);
    const set = promisify(store.set.bind(store));
    const changed = { cookie: {}, user: value };
    await set(key, { cookie: {} });
    await promisify(store.compareAndSet)(key, key, changed);
    return await entriesIn(targets, "sessions/");
  }),
  "limiter.increment without options": edge(async (targets, { key }) => {
    const limiter = new (targets.load("kvraft/express-rate-limit").RateLimitStore)(targets.clerk);
    limiter.init({ windowMs: HOUR_MS });
    await limiter.increment(key);
    return await entriesIn(targets, "rate-limit/");
  }),
};

/** Makes a call with each amount, and deletes the keys that it has written under "limit/". */
function atEach(
  amountsOf: (targets: Targets) => readonly number[],
  call: (clerk: Clerk, amount: number) => Promise<unknown>,
): Method {
  return edge(async (targets) => {
    const outcomes: unknown[] = [];
    for (const amount of amountsOf(targets)) {
      outcomes.push(await outcomeOf(call(targets.clerk, amount)), await targets.clerk.deleteRange("limit/"));
    }
    return outcomes;
  });
}

const around = (limit: number): number[] => [limit, limit + 1];
const valueSizes = ({ limits }: Targets): number[] => around(limits.maxValueBytes ?? DEFAULT_MAX_VALUE_BYTES);
const keysUpTo = (count: number): string[] => Array.from({ length: count }, (_, i) => `limit/${i}`);

const LIMITS: Methods = {
  "clerk.put up to maxValueBytes": atEach(valueSizes, (clerk, bytes) => clerk.put("limit/", "é".padEnd(bytes - 1))),
  "clerk.append up to maxValueBytes": atEach(valueSizes, async (clerk, bytes) => {
    await clerk.put("limit/", "".padEnd(bytes - 1));
    await clerk.append("limit/", "x");
  }),
  "clerk.put up to maxKeys": atEach(
    ({ limits }) => [limits.maxKeys ?? 0],
    async (clerk, count) => {
      for (const key of keysUpTo(count + 1)) await clerk.put(key, "");
    },
  ),
  "clerk.put with the longest TTL": atEach(
    () => [0, ...around(MAX_TTL_MS)],
    (clerk, ttlMs) => clerk.put("limit/", "", { ttlMs }),
  ),
  "clerk.lock with the shortest TTL": atEach(
    () => around(MIN_LOCK_TTL_MS - 1),
    (clerk, ttlMs) => clerk.withLock("limit", { ttlMs }, () => "held"),
  ),
  "clerk.increment up to the safe integers": atEach(
    () => [1, 2, -1, -2],
    async (clerk, by) => {
      await clerk.put("limit/", String(Math.sign(by) * (Number.MAX_SAFE_INTEGER - 1)));
      return await clerk.increment("limit/", by);
    },
  ),
  "clerk.list up to its limit": atEach(
    () => [0, 1, 2, 3],
    async (clerk, limit) => {
      for (const key of keysUpTo(2)) await clerk.put(key, "");
      return await clerk.list("limit/", { limit });
    },
  ),
  "clerk.transaction with the most writes": atEach(
    () => around(MAX_TRANSACTION_KEYS),
    (clerk, count) => clerk.transaction((tx) => keysUpTo(count).forEach((key) => tx.delete(key))),
  ),
  "clerk.transaction with the most lists": atEach(
    () => around(MAX_TRANSACTION_LISTS),
    (clerk, count) =>
      clerk.transaction(async (tx) => {
        await Promise.all(keysUpTo(count).map((key) => tx.list(`${key}/`)));
        tx.put("limit/", "");
      }),
  ),
};

export const EDGE_METHODS: Methods = { ...DEFAULTS, ...LIMITS };
