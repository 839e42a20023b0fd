// The guide's example for @fastify/session, in two processes and with both versions of the plugin.
import { EventEmitter, once } from "node:events";

import fastifySession from "@fastify/session";
import expressSession from "express-session";
import fastifySession111 from "fastify-session111";
import { sessionStore } from "kvraft/express-session";
import { openStore } from "kvraft/server";
import { expect, onTestFinished, test } from "vitest";

import { blockUnder, cookieOf, inParallel, startApp, temporaryDataDir, twice } from "./printed.mjs";

const PACKAGES = { 11.1: "fastify-session111", 11.2: "@fastify/session" };
const HOUR_MS = 3_600_000;

function start(version, dataDir) {
  const example = blockUnder("Sessions in Fastify").replace("@fastify/session", PACKAGES[version]);
  return startApp("fastify-session", example, dataDir);
}

const me = async ({ call }, cookie) => (await call("/me", { cookie })).json();

test.each(["11.1", "11.2"])("%s: a login outlasts 300 parallel requests, a restart and an upgrade", async (version) => {
  const dataDir = temporaryDataDir();
  const [one, two] = await twice(() => start(version, dataDir));
  const anonymous = cookieOf(await one.call("/add"));
  await two.call("/add", { cookie: anonymous });
  const cookie = cookieOf(await one.call("/login", { cookie: anonymous }));
  expect(await me(two, anonymous)).toEqual({});

  const ada = { user: "ada", cart: 2 };
  expect(await inParallel([one, two], 300, (app) => me(app, cookie))).toEqual(Array.from({ length: 300 }, () => ada));

  await Promise.all([one.kill(), two.kill()]);
  const [same, upgraded] = await Promise.all([version, "11.2"].map((next) => start(next, dataDir)));
  expect(await me(same, cookie)).toEqual(ada);
  await upgraded.call("/add", { cookie });
  expect(await me(upgraded, cookie)).toEqual({ ...ada, cart: 3 });
  await upgraded.call("/logout", { cookie });
  expect(await me(same, cookie)).toEqual({});
});

test.each(["11.1", "11.2"])("%s: each request extends a session, and an unused one expires", async (version) => {
  const dataDir = temporaryDataDir();
  const kv = await openStore({ dataDir, shared: true });
  onTestFinished(() => kv.close());
  const [one, two] = await twice(() => start(version, dataDir));
  const cookie = cookieOf(await one.call("/login"));
  const [{ key, value }] = (await kv.list("sessions/")).entries;

  // This is the state after hours of renewals: the expiry in the stored cookie has passed, but the key has time left.
  const stored = JSON.parse(value);
  await kv.putJSON(key, { ...stored, cookie: { ...stored.cookie, expires: new Date(0) } }, { ttlMs: HOUR_MS });
  expect(await me(two, cookie)).toEqual({ user: "ada" });
  expect((await kv.entry(key)).ttlMs).toBeGreaterThan(7 * HOUR_MS);

  await kv.touch(key, 1);
  await expect.poll(() => kv.entry(key), { timeout: 60_000 }).toBeNull();
  expect(await me(one, cookie)).toEqual({});
});

test.each(["11.1", "11.2"])("%s: a slow request undoes neither a logout nor a regeneration", async (version) => {
  const dataDir = temporaryDataDir();
  const [one, two] = await twice(() => start(version, dataDir));
  for (const path of ["/logout", "/login"]) {
    const cookie = cookieOf(await one.call("/login"));
    expect(await me(two, cookie)).toEqual({ user: "ada" });
    const slow = one.call("/slow", { cookie });
    await once(one.child, "message");
    await two.call(path, { cookie });
    one.child.send("finish");
    expect((await slow).status).toBe(200);
    expect(await me(two, cookie)).toEqual({});
  }
});

// A new version of a library may add a method to its `Store`. The methods listed here use only `get` and the request.
test.each([
  ["@fastify/session 11.1", fastifySession111, []],
  ["@fastify/session 11.2", fastifySession, []],
  ["express-session", expressSession, ["createSession", "load", "regenerate"]],
  ["express-session's MemoryStore", { Store: expressSession.MemoryStore }, ["createSession", "load", "regenerate"]],
])("the store inherits no method that works on the data of %s", async (_, library, harmless) => {
  const kv = await openStore();
  onTestFinished(() => kv.close());
  const store = sessionStore(library, kv);
  const inherited = [];
  for (let owner = library.Store.prototype; owner !== EventEmitter.prototype; owner = Object.getPrototypeOf(owner)) {
    inherited.push(...Object.getOwnPropertyNames(owner).filter((name) => !Object.hasOwn(store, name)));
  }
  expect(inherited.filter((name) => name !== "constructor").sort()).toEqual(harmless);
});
