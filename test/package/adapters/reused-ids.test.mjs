// A session's id may be used again after a logout, which still stops the sessions from before it.
import { generateKeyPairSync, sign } from "node:crypto";
import { once } from "node:events";

import cookie from "@fastify/cookie";
import fastifySession from "@fastify/session";
import express from "express";
import openid from "express-openid-connect";
import expressSession from "express-session";
import Fastify from "fastify";
import fastifySession111 from "fastify-session111";
import { sessionStore } from "kvraft/express-session";
import { openStore } from "kvraft/server";
import { describe, expect, onTestFinished, test } from "vitest";

import { Browser, startExpress, startFastify } from "./apps/devices.mjs";

const FRAMEWORKS = [
  ["express-session", expressSession, startExpress],
  ["@fastify/session 11.1", fastifySession111, startFastify],
  ["@fastify/session 11.2", fastifySession, startFastify],
];
const CLERKS = { "a Clerk": (kv) => kv, "a wrapped Clerk": (kv) => ({ ...kv }) };

async function open() {
  const kv = await openStore();
  onTestFinished(() => kv.close());
  return kv;
}

describe.each(FRAMEWORKS)("%s", (_, session, start) => {
  async function twoApps(clerk) {
    const kv = CLERKS[clerk](await open());
    const startOne = () => start({ express, Fastify, cookie, session }, sessionStore(session, kv, { prefix: "s/" }));
    const apps = [await startOne(), await startOne()];
    onTestFinished(() => apps.forEach((app) => app[Symbol.dispose]()));
    return apps;
  }

  test.each(Object.keys(CLERKS))("a device logs in again after each logout, on %s", async (clerk) => {
    const [one, two] = await twoApps(clerk);
    const browser = new Browser();
    for (const user of ["ada", "bob", "ada"]) {
      await browser.call(one, "login", user);
      await browser.call(two, "count");
      await browser.call(one, "count");
      expect(await browser.call(two, "me")).toEqual({ user, count: 2 });
      await browser.call(one, "regenerate");
      await browser.call(two, "login", user);
      expect(await browser.call(one, "me")).toEqual({ user });
      await browser.call(two, "logout");
      expect(await browser.call(one, "me")).toEqual({});
    }
  });

  describe.each(Object.keys(CLERKS))("on %s", (clerk) => {
    test.each(["slowChange", "slowLogin"])("the session of a %s stays ended after its id is reused", async (route) => {
      const [one, two] = await twoApps(clerk);
      const browser = new Browser();
      // In the second round, the stale session has a reused id itself.
      for (const user of ["bob", "eve"]) {
        await browser.call(two, "login", "ada");
        if (route === "slowLogin") await browser.call(two, "logout");
        const finish = await browser.begin(one, route, "ada");
        await browser.call(two, "logout");
        await browser.call(two, "login", user);
        await finish();
        expect(await browser.call(two, "me")).toEqual({ user });
        await browser.call(two, "logout");
      }
    });
  });
});

const copy = (data) => JSON.parse(JSON.stringify(data));

/** Each of these returns the methods of a store that wraps `inner`. */
const WRAPPERS = {
  "copies what it gets": (inner) => ({ get: (id, done) => inner.get(id, (error, data) => done(error, copy(data))) }),
  "copies what it saves": (inner) => ({ set: (id, data, done) => inner.set(id, copy(data), done) }),
  "adds a field": (inner) => ({ set: (id, data, done) => inner.set(id, { ...data, savedAt: 1 }, done) }),
  "encodes the data": (inner) => ({
    get: (id, done) => inner.get(id, (error, data) => done(error, data && JSON.parse(data.box))),
    set: (id, data, done) => inner.set(id, { cookie: data.cookie, box: JSON.stringify(data) }, done),
  }),
};

test.each(Object.keys(WRAPPERS))("a store that wraps ours and %s cannot undo a logout", async (name) => {
  const inner = sessionStore(expressSession, await open());
  const { get, set, destroy } = inner;
  const store = Object.assign(new expressSession.Store(), { get, set, destroy }, WRAPPERS[name](inner));
  const app = await startExpress({ express, session: expressSession }, store);
  onTestFinished(app[Symbol.dispose]);
  const browser = new Browser();
  await browser.call(app, "login", "ada");
  const finish = await browser.begin(app, "slowChange");
  await browser.call(app, "logout");
  await finish().catch(() => {});
  expect(await browser.call(app, "me")).toEqual({});
});

test("under Fastify, a get that copies the data cannot bring a session back under a reused id", async () => {
  const store = sessionStore(fastifySession, await open());
  Object.assign(store, WRAPPERS["copies what it gets"]({ get: store.get }));
  const app = await startFastify({ Fastify, cookie, session: fastifySession }, store);
  onTestFinished(app[Symbol.dispose]);
  const browser = new Browser();
  await browser.call(app, "login", "ada");
  const finish = await browser.begin(app, "slowChange");
  await browser.call(app, "logout");
  await browser.call(app, "login", "bob");
  await finish();
  expect(await browser.call(app, "me")).toEqual({ user: "bob" });
});

test("under Express, a get that adds a default still saves the changes of a session with a reused id", async () => {
  const store = sessionStore(expressSession, await open());
  const { get } = store;
  store.get = (id, done) => get(id, (error, data) => done(error, data && { theme: "dark", ...data }));
  const app = await startExpress({ express, session: expressSession }, store);
  onTestFinished(app[Symbol.dispose]);
  const browser = new Browser();
  for (const route of ["login", "logout", "login", "count", "count"]) await browser.call(app, route, "ada");
  expect(await browser.call(app, "me")).toEqual({ user: "ada", count: 2 });
});

async function listen(app) {
  const server = app.listen(0, "127.0.0.1");
  await once(server, "listening");
  onTestFinished(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${server.address().port}`;
}

/** Starts an OpenID provider. `tokenOf` signs a token about its only user. */
async function startProvider() {
  const { publicKey, privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });
  const app = express();
  const issuer = await listen(app);
  const metadata = {
    issuer,
    authorization_endpoint: `${issuer}/authorize`,
    jwks_uri: `${issuer}/keys`,
    response_types_supported: ["id_token"],
    id_token_signing_alg_values_supported: ["RS256"],
  };
  app.get("/.well-known/openid-configuration", (_, response) => response.json(metadata));
  app.get("/keys", (_, response) => response.json({ keys: [publicKey.export({ format: "jwk" })] }));

  const encode = (part) => Buffer.from(JSON.stringify(part)).toString("base64url");
  function tokenOf(claims) {
    const iat = Math.floor(Date.now() / 1000);
    const body = `${encode({ alg: "RS256" })}.${encode({ iss: issuer, sub: "ada", aud: "shop", iat, exp: iat + 600, ...claims })}`;
    return `${body}.${sign("sha256", Buffer.from(body), privateKey).toString("base64url")}`;
  }
  return { issuer, tokenOf };
}

test("each back-channel logout of express-openid-connect ends the user's login", async () => {
  const { issuer, tokenOf } = await startProvider();
  const app = express();
  const baseURL = await listen(app);
  const store = sessionStore(expressSession, await open());
  const settings = {
    baseURL,
    issuerBaseURL: issuer,
    clientID: "shop",
    secret: "32 characters or more, for the cookies",
  };
  app.use(
    openid.auth({
      ...settings,
      session: { store },
      backchannelLogout: true,
      authRequired: false,
      enableTelemetry: false,
    }),
  );
  app.get("/me", (request, response) => response.json(request.oidc.user?.sub ?? null));

  const cookiesOf = (response) =>
    response.headers
      .getSetCookie()
      .map((each) => each.split(";")[0])
      .join("; ");
  const post = (path, fields, headers) =>
    fetch(baseURL + path, { method: "POST", body: new URLSearchParams(fields), headers, redirect: "manual" });

  for (const jti of ["first", "second", "third"]) {
    const login = await fetch(`${baseURL}/login`, { redirect: "manual" });
    const { nonce, state } = Object.fromEntries(new URL(login.headers.get("location")).searchParams);
    const callback = await post("/callback", { id_token: tokenOf({ nonce }), state }, { cookie: cookiesOf(login) });
    await callback.text();
    const me = async () => (await fetch(`${baseURL}/me`, { headers: { cookie: cookiesOf(callback) } })).json();
    expect(await me()).toBe("ada");

    const events = { "http://schemas.openid.net/event/backchannel-logout": {} };
    expect((await post("/backchannel-logout", { logout_token: tokenOf({ events, jti }) })).status).toBe(204);
    expect(await me(), `after the ${jti} logout`).toBeNull();
  }
});
