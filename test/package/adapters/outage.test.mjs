// Each adapter under its library, while the store is down at the start, and when it goes down in the middle of a
// request. An unhandled rejection, which would end a server, fails this test.
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

import express from "express";
import { rateLimit } from "express-rate-limit";
import { rateLimit as rateLimit7 } from "express-rate-limit7";
import session from "express-session";
import Keyv from "keyv";
import Keyv6 from "keyv6";
import { RateLimitStore } from "kvraft/express-rate-limit";
import { sessionStore } from "kvraft/express-session";
import { KeyvKvraft } from "kvraft/keyv";
import { connect, startNode } from "kvraft/server";
import { kvraftDriver } from "kvraft/unstorage";
import { createStorage } from "unstorage";
import { expect, onTestFinished, test, vi } from "vitest";

/** The port lies below the ephemeral range, so no other program is given it during the outage. */
const nodes = [{ id: 1, host: "127.0.0.1", port: 7264 }];
const PATIENTLY = { timeout: 60_000 };
const ROUTES = ["/session", "/limit7", "/limit8", "/keyv5", "/keyv6", "/unstorage"];

/** Returns an application with a route for each adapter. Each awaits `midway` between two uses of the store. */
function applicationOf(clerk, storage, midway) {
  const app = express();
  const store = sessionStore(session, clerk);
  app.get(
    "/session",
    session({ store, secret: "s", resave: false, saveUninitialized: false }),
    async (_request, _response, next) => {
      await midway();
      next();
    },
    (request, response, next) => {
      request.session.user = "ada";
      request.session.save((error) => (error ? next(error) : response.end()));
    },
  );
  for (const [name, limit] of Object.entries({ limit7: rateLimit7, limit8: rateLimit })) {
    const counters = new RateLimitStore(clerk, { prefix: `${name}/` });
    const limiter = limit({ store: counters, limit: 10_000, skipSuccessfulRequests: true });
    app.get(`/${name}`, limiter, (_request, response) => midway().then(() => response.end()));
  }
  const caches = {
    keyv5: new Keyv({ store: new KeyvKvraft(clerk, { prefix: "keyv5/" }), throwOnErrors: true }),
    keyv6: new Keyv6({ store: new KeyvKvraft(clerk, { prefix: "keyv6/" }), throwOnErrors: true }),
    unstorage: storage,
  };
  for (const [name, cache] of Object.entries(caches)) {
    app.get(`/${name}`, async (_request, response) => {
      await cache.get("page");
      await midway();
      await cache.set("page", "text");
      response.end();
    });
  }
  return app.use((_error, _request, response, _next) => response.status(503).end());
}

test("every adapter shows an outage, and works again afterwards", async () => {
  const warn = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
  const warnings = () => warn.mock.calls.map(([text]) => text).join("\n");
  const dataDir = mkdtempSync(join(tmpdir(), "kvraft-outage-"));
  const client = connect({ nodes, connectTimeoutMs: 500, timeoutMs: 8000 });
  const storage = createStorage({ driver: kvraftDriver(client.clerk) });
  const midway = vi.fn(async () => {});
  const server = applicationOf(client.clerk, storage, midway).listen(0, "127.0.0.1");
  let node;
  onTestFinished(async () => {
    server.close();
    await storage.dispose();
    await client[Symbol.asyncDispose]();
    await node?.close();
    rmSync(dataDir, { recursive: true });
  });
  await once(server, "listening");
  const statusOf = async (route) => (await fetch(`http://127.0.0.1:${server.address().port}${route}`)).status;
  const statuses = () => Promise.all(ROUTES.map(statusOf));
  const changed = [];
  const recover = async (item) => {
    node = await startNode({ nodes, myid: 1, dataDir });
    await node.clerk.put(`unstorage/${item}`, "written by another client");
    await expect.poll(() => changed, PATIENTLY).toContain(item);
    expect(await statuses()).toEqual([200, 200, 200, 200, 200, 200]);
  };

  await storage.watch((_event, key) => changed.push(key));
  expect(warnings()).toContain("the watch of unstorage on unstorage/ waits for the store");
  expect(await statuses()).toEqual([503, 503, 503, 503, 503, 503]);
  await recover("first");

  const held = [];
  midway.mockImplementation(() => new Promise((resume) => held.push(resume)));
  const interrupted = statuses();
  await expect.poll(() => held, PATIENTLY).toHaveLength(ROUTES.length);
  await node.close();
  midway.mockImplementation(async () => {});
  for (const resume of held) resume();
  expect(await interrupted).toEqual([503, 200, 200, 503, 503, 503]);
  for (const prefix of ["limit7/", "limit8/"]) {
    await expect.poll(warnings, PATIENTLY).toContain(`a refund of the rate limit on ${prefix} has failed`);
  }
  await recover("second");
});
