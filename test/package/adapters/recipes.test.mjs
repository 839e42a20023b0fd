// The guide's recipes for Hono, @fastify/rate-limit and Better Auth, each in two processes.
import { Hono } from "hono";
import { rateLimiter, UnstorageStore } from "hono-rate-limiter";
import { openStore } from "kvraft/server";
import { kvraftDriver } from "kvraft/unstorage";
import { createStorage } from "unstorage";
import { expect, onTestFinished, test } from "vitest";

import { blockUnder, cookieOf, inParallel, startApp, temporaryDataDir, twice } from "./printed.mjs";

async function start(app, heading) {
  const dataDir = temporaryDataDir();
  const kv = await openStore({ dataDir, shared: true });
  onTestFinished(() => kv.close());
  return { kv, apps: await twice(() => startApp(app, blockUnder(heading), dataDir)) };
}

/** Sends 40 requests at once, and returns how many have passed. The limiter must have refused the others. */
async function passing(apps, path, headers) {
  const responses = await inParallel(apps, 40, ({ call }) => call(path, headers));
  const refused = responses.filter(({ ok }) => !ok);
  expect(refused.map(({ status }) => status)).toEqual(refused.map(() => 429));
  return responses.length - refused.length;
}

async function ttlsUnder(kv, prefix) {
  const { entries } = await kv.list(prefix, { withTtl: true });
  return entries.map(({ ttlMs }) => ttlMs);
}

test("Hono's limiter lets 5 of 40 requests of each user pass", async () => {
  const { kv, apps } = await start("hono-limit", "Rate limits in Hono");
  expect([await passing(apps, "/?user=ada"), await passing(apps, "/?user=bob")]).toEqual([5, 5]);
  expect(await ttlsUnder(kv, "rate/hono/")).toEqual([60_000, 60_000]);
});

test("through unstorage it lets all 40 pass, as the guide warns", async () => {
  const kv = await openStore();
  onTestFinished(() => kv.close());
  const store = new UnstorageStore({ storage: createStorage({ driver: kvraftDriver(kv) }) });
  const app = new Hono().use(rateLimiter({ store, windowMs: 60_000, limit: 5, keyGenerator: () => "ada" }));
  app.get("/", (context) => context.json(true));
  const caller = { call: (path) => app.request(path) };
  expect(await passing([caller, caller], "/")).toBe(40);
});

test("Fastify's limiter keeps the common limit, and each route's own", async () => {
  const { kv, apps } = await start("fastify-limit", "Rate limits in Fastify");
  expect([await passing(apps, "/"), await passing(apps, "/login"), await passing(apps, "/report")]).toEqual([5, 2, 3]);
  expect(await ttlsUnder(kv, "rate/fastify/")).toEqual([60_000, 3_600_000, 60_000]);
  const retryAfter = Number((await apps[0].call("/report")).headers.get("retry-after"));
  expect(retryAfter).toBeGreaterThan(3000);
  expect(retryAfter).toBeLessThanOrEqual(3601);
});

test("Fastify's limiter counts in a computed window, and keeps a manual limit apart from the common one", async () => {
  const { apps } = await start("fastify-limit", "Rate limits in Fastify");
  expect([await passing(apps, "/quota"), await passing(apps, "/"), await passing(apps, "/manual")]).toEqual([3, 5, 4]);
});

test("Fastify's limiter reads a count, and refunds a request", async () => {
  const { apps } = await start("fastify-limit", "Rate limits in Fastify");
  const remainingAfter = async (path) => (await (await apps[1].call(path)).json()).remaining;
  expect(await remainingAfter("/peek")).toBe(4);
  await inParallel(apps, 2, ({ call }) => call("/manual"));
  const remaining = [];
  for (const path of ["/peek", "/refund", "/peek", "/refund", "/refund"]) remaining.push(await remainingAfter(path));
  expect(remaining).toEqual([2, 3, 3, 4, 4]);
  expect(await passing(apps, "/manual")).toBe(4);
});

// Better Auth rounds the time left down, and so passes 0 if it updates a session in its last second.
test("Better Auth's storage makes only a key without a lifetime permanent", async () => {
  const { kv, apps } = await start("better-auth", "Sessions in Better Auth");
  await apps[0].call("/lifetimes");
  await expect.poll(() => kv.entry("auth/ending"), { timeout: 60_000 }).toBeNull();
  expect(await ttlsUnder(kv, "auth/lasting")).toEqual([undefined]);
});

test("Better Auth gives one login for one link, and shares its sessions and rate limits", async () => {
  const { kv, apps } = await start("better-auth", "Sessions in Better Auth");
  const caller = { "x-forwarded-for": "127.0.0.1" };
  // The requests for the first link hardly overlap, because the processes are still warming up.
  const cookies = [];
  for (let links = 1; links <= 5; links++) {
    const link = await (await apps[0].call("/link")).text();
    const responses = await inParallel(apps, 16, ({ call }) => call(link, caller));
    cookies.push(...responses.map(cookieOf).filter(Boolean));
    expect(cookies).toHaveLength(links);
  }

  const headers = { ...caller, cookie: cookies[0] };
  const userAt = async ({ call }) => (await (await call("/api/auth/get-session", headers)).json())?.user.name;
  expect(await inParallel(apps, 2, userAt)).toEqual(["Ada", "Ada"]);
  expect(await passing(apps, "/api/auth/ok", caller)).toBe(5);

  const ttls = await ttlsUnder(kv, "auth/");
  expect(ttls).not.toContain(undefined);
  expect(ttls).toContain(600_000);
  // A session lasts a week.
  expect(Math.max(...ttls) / 86_400_000).toBeCloseTo(7, 1);

  await apps[1].call("/logout", headers);
  expect(await inParallel(apps, 2, userAt)).toEqual([undefined, undefined]);
});
