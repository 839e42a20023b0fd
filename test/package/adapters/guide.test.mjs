// Runs the guide's examples of sessions, rate limits and caches as they are printed, in one program.
import { once } from "node:events";
import { writeFileSync } from "node:fs";

import express from "express";
import { rateLimit } from "express-rate-limit";
import { RateLimitStore } from "kvraft/express-rate-limit";
import { openStore } from "kvraft/server";
import { expect, onTestFinished, test } from "vitest";

import { blockUnder, cookieOf, startApp, temporaryDataDir, twice } from "./printed.mjs";

/** The default of one second would count waits for a core. */
const PATIENTLY = { timeout: 60_000 };

test("the guide's web application works", async () => {
  const program = [
    'import express from "express";',
    'import { openStore } from "kvraft/server";',
    "export const app = express();",
    "export const kv = await openStore();",
    ...["Sessions", "Rate limits", "Caches"].map(blockUnder),
    "export { cache, storage };",
  ];
  writeFileSync("guide.mjs", program.join("\n"));
  process.env.COOKIE_SECRET = "for cookies";
  const guided = await import("./guide.mjs");
  const { app, kv, cache, storage } = guided;
  app.get("/login", (request, response) => response.json((request.session.user = "ada")));
  const server = app.listen(0, "127.0.0.1");
  await once(server, "listening");

  const statuses = [];
  for (let i = 0; i < 6; i++) statuses.push((await fetch(`http://127.0.0.1:${server.address().port}/login`)).status);
  expect(statuses).toEqual([200, 200, 200, 200, 200, 429]);
  await expect.poll(async () => (await kv.list("sessions/")).entries, PATIENTLY).toHaveLength(5);
  expect([await cache.get("rates"), await storage.getItem("users:1")]).toEqual([{ eur: 1.08 }, { name: "Ada" }]);

  await cache.set("page", "from a library that passes no TTL");
  const { entries } = await kv.list("cache/", { withTtl: true });
  expect(entries.map(({ ttlMs }) => ttlMs)).toEqual([3_600_000, 60_000]);
  server.close();
  await kv.close();
});

test.each(["/logout", "/login", "/clear"])("a slow request in another process does not undo %s", async (path) => {
  const dataDir = temporaryDataDir();
  const [one, two] = await twice(() => startApp("express-session", blockUnder("Sessions"), dataDir));
  const login = await one.call("/login");
  await login.text();
  const cookie = cookieOf(login);
  const me = async () => (await two.call("/me", { cookie })).json();
  expect(await me()).toEqual({ user: "ada" });

  const slow = one.call("/slow", { cookie });
  await once(one.child, "message");
  await (await two.call(path, { cookie })).text();
  one.child.send("finish");
  expect(await (await slow).json()).toBe("saved");
  expect(await me()).toEqual({});
  expect(await (await two.call("/count")).json()).toBe(path === "/login" ? 1 : 0);
});

test("an application may be made many times with one limiter that has no prefix, but not with two", async () => {
  const kv = await openStore();
  onTestFinished(() => kv.close());
  const limiter = () => rateLimit({ store: new RateLimitStore(kv), windowMs: 60_000, limit: 2 });
  const statuses = [];
  for (let i = 0; i < 3; i++) {
    const server = express()
      .get("/", limiter(), (_, response) => response.end())
      .listen(0, "127.0.0.1");
    onTestFinished(() => server.close());
    await once(server, "listening");
    statuses.push((await fetch(`http://127.0.0.1:${server.address().port}/`)).status);
  }
  expect(statuses).toEqual([200, 200, 429]);
  expect(() => express().use("/search", limiter()).use("/login", limiter())).toThrow("a prefix of its own");
});
