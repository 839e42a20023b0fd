// A session's id may be used again after a logout, which still stops the sessions from before it.
import { generateKeyPairSync, sign } from "node:crypto";
import { EventEmitter, once } from "node:events";
import { promisify } from "node:util";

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

import { Browser, DEVICE, startExpress, startFastify } from "./apps/devices.mjs";

const FRAMEWORKS = [
  ["express-session", expressSession, startExpress],
  ["@fastify/session 11.1", fastifySession111, startFastify],
  ["@fastify/session 11.2", fastifySession, startFastify],
];
const SECRET = "32 characters or more, for the cookies";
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

/** Returns a wrapper that saves what `seal` makes of a session, and loads what `unseal` makes of that. */
const sealing =
  (seal, unseal) =>
  ({ get, set, compareAndSet }) => ({
    get: (id, done) => get(id, (error, data) => done(error, data && unseal(data))),
    set: (id, data, done) => set(id, seal(data), done),
    compareAndSet: (id, generation, data, done) => compareAndSet(id, generation, seal(data), done),
  });
const same = (data) => data;
const boxOf = (data) => JSON.stringify(data);
const unbox = ({ box }) => JSON.parse(box);

/** Each of these returns the methods of a store that wraps `inner`. */
const WRAPPERS = {
  "copies what it gets": sealing(same, copy),
  "copies what it saves": sealing(copy, same),
  "adds a field": sealing((data) => ({ ...data, savedAt: 1 }), same),
  "saves a box beside the cookie": sealing((data) => ({ cookie: data.cookie, box: boxOf(data) }), unbox),
  "saves a box beside the expiry": sealing(
    (data) => ({ cookie: { expires: data.cookie.expires }, box: boxOf(data) }),
    unbox,
  ),
  "saves only a box": sealing((data) => ({ box: boxOf(data) }), unbox),
  "saves a string": sealing(boxOf, JSON.parse),
  "saves a Proxy": sealing((data) => new Proxy(data, {}), same),
  "saves an heir with a toJSON": sealing(
    (data) => Object.create(data, { toJSON: { value: () => ({ box: boxOf(data) }) } }),
    unbox,
  ),
  "saves another Session": sealing(
    (data) => (data.req ? new expressSession.Session(data.req, { box: boxOf(data) }) : { box: boxOf(data) }),
    unbox,
  ),
};

/** A wrapper replaces the methods of our store, or is a store of its own. */
const PLACES = {
  "our store": (inner) => inner,
  "a store of its own": ({ destroy }, session) => Object.assign(new session.Store(), { destroy }),
};

describe.each(Object.keys(WRAPPERS))("a wrapper that %s", (name) => {
  test.each(FRAMEWORKS)("keeps a session of %s until its logout, and cannot undo that", async (_, session, start) => {
    for (const [place, storeOf] of Object.entries(PLACES)) {
      for (const route of ["slowChange", "slowLogin"]) {
        const inner = sessionStore(session, await open());
        const store = Object.assign(storeOf(inner, session), WRAPPERS[name](inner));
        const app = await start({ express, Fastify, cookie, session }, store);
        onTestFinished(app[Symbol.dispose]);
        const browser = new Browser();
        if (route === "slowChange") {
          for (const each of ["login", "count"]) await browser.call(app, each, "ada");
          expect(await browser.call(app, "me")).toEqual({ user: "ada", count: 1 });
        }
        const finish = await browser.begin(app, route, "ada");
        await promisify(store.destroy)(DEVICE);
        // Behind a wrapper, the refused save may fail the response.
        await finish().catch(() => {});
        expect(await promisify(inner.length)(), `${route} on ${place}`).toBe(0);
      }
    }
  });
});

/** Starts the Express application with a middleware behind that of its sessions. */
async function startWith(middleware, store) {
  store ??= sessionStore(expressSession, await open());
  const app = await startExpress({ express, session: (options) => [expressSession(options), middleware] }, store);
  onTestFinished(app[Symbol.dispose]);
  return app;
}

/** Each of these returns what a middleware puts in the place of `request.session`. */
const REPLACEMENTS = {
  "a Proxy": ({ session }) => new Proxy(session, {}),
  "a Proxy that binds its methods": ({ session }) =>
    new Proxy(session, {
      get: (target, name) => (Object.hasOwn(target, name) ? target[name] : target[name]?.bind?.(target)),
    }),
  "a copy": (request) => new expressSession.Session(request, request.session),
};

describe.each(Object.entries(REPLACEMENTS))("if request.session is replaced with %s", (_, replacementOf) => {
  test("a logout stays, and the next login works", async () => {
    const app = await startWith((request, _, next) => {
      request.session = replacementOf(request);
      next();
    });
    const browser = new Browser();
    for (const user of ["ada", "bob"]) {
      await browser.call(app, "login", user);
      expect(await browser.call(app, "me")).toEqual({ user });
      const finish = await browser.begin(app, "slowChange");
      await browser.call(app, "logout");
      await finish();
      expect(await browser.call(app, "me")).toEqual({});
    }
  });

  test("after its first save, a logout stays", async () => {
    const store = sessionStore(expressSession, await open());
    const app = await startWith((request, _, next) => {
      request.session.user = "ada";
      request.session.save((error) => {
        request.session = replacementOf(request);
        next(error);
      });
    }, store);
    const finish = await new Browser().begin(app, "slowChange");
    await promisify(store.destroy)(DEVICE);
    await finish();
    expect(await promisify(store.length)()).toBe(0);
  });
});

test("a request that destroys its session and generates another saves that under the same id", async () => {
  const app = await startWith((request, _, next) => {
    if (!request.path.startsWith("/login")) return next();
    request.session.destroy((error) => {
      request.sessionStore.generate(request);
      next(error);
    });
  });
  const browser = new Browser();
  for (const route of ["count", "login"]) await browser.call(app, route, "ada");
  expect(await browser.call(app, "me")).toEqual({ user: "ada" });
});

test("a login that regenerates keeps the former session's fields under its id, as Passport's can", async () => {
  const app = await startWith((request, _, next) => {
    if (!request.path.startsWith("/login")) return next();
    const former = request.session;
    former.regenerate((error) => {
      Object.assign(request.session, former);
      next(error);
    });
  });
  const browser = new Browser();
  for (const route of ["count", "login", "count"]) await browser.call(app, route, "ada");
  expect(await browser.call(app, "me")).toEqual({ user: "ada", count: 2 });
});

test("under Fastify, a get that copies the data cannot bring a session back under a reused id", async () => {
  const store = sessionStore(fastifySession, await open());
  Object.assign(store, WRAPPERS["copies what it gets"](store));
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

test.each([
  [["regenerate", "save"], 200],
  [["save", "regenerate"], 500],
])("under Fastify, the calls %j on a new session with a reused id give the status %d", async (calls, status) => {
  const store = sessionStore(fastifySession, await open());
  await promisify(store.set)(DEVICE, { cookie: {} });
  await promisify(store.destroy)(DEVICE);
  const app = Fastify();
  await app.register(cookie);
  await app.register(fastifySession, { secret: SECRET, store, idGenerator: () => DEVICE });
  app.addHook("preHandler", async (request) => {
    for (const call of calls) await request.session[call]();
  });
  app.get("/", () => ({}));
  const response = await app.inject("/");
  expect([response.statusCode, response.json().code]).toEqual([status, status === 500 ? "ENOENT" : undefined]);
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

/** Starts an application on express-openid-connect, and returns what its user and its provider can do. */
async function startOpenId(options) {
  const { issuer, tokenOf } = await startProvider();
  const app = express();
  const baseURL = await listen(app);
  const settings = {
    baseURL,
    issuerBaseURL: issuer,
    clientID: "shop",
    secret: SECRET,
  };
  app.use(openid.auth({ ...settings, authRequired: false, enableTelemetry: false, ...options }));
  app.get("/me", (request, response) => response.json(request.oidc.user?.sub ?? null));
  const gate = new EventEmitter();
  app.get("/slow", (request, response) => {
    gate.emit("paused", () => {
      request.appSession.cart = 1;
      response.end();
    });
  });
  app.use((error, _request, response, _next) => response.status(500).send(error.code));

  const cookiesOf = (response) =>
    response.headers
      .getSetCookie()
      .map((each) => each.split(";")[0])
      .join("; ");
  const get = (path, cookie = "") => fetch(baseURL + path, { headers: { cookie }, redirect: "manual" });
  const post = (path, fields, headers) =>
    fetch(baseURL + path, { method: "POST", body: new URLSearchParams(fields), headers, redirect: "manual" });
  const events = { "http://schemas.openid.net/event/backchannel-logout": {} };

  return {
    gate,
    get,
    me: async (cookie) => (await get("/me", cookie)).json(),
    /** Resolves to the new session's cookie, and to the code of an error. */
    async logIn(formerCookie = "") {
      const login = await get("/login");
      const { nonce, state } = Object.fromEntries(new URL(login.headers.get("location")).searchParams);
      const cookie = `${cookiesOf(login)}; ${formerCookie}`;
      const callback = await post("/callback", { id_token: tokenOf({ nonce }), state }, { cookie });
      const text = await callback.text();
      return { cookie: /appSession=[^;]*/.exec(cookiesOf(callback))?.[0], code: callback.status === 500 ? text : null };
    },
    logOutByProvider: async (jti) =>
      (await post("/backchannel-logout", { logout_token: tokenOf({ events, jti }) })).status,
  };
}

describe("express-openid-connect", () => {
  const boxed = (inner) => ({ destroy: inner.destroy, ...WRAPPERS["saves only a box"](inner) });
  const SETUPS = {
    "one store": (store) => ({ session: { store }, backchannelLogout: true }),
    "a wrapper for the sessions alone": (store) => ({ session: { store: boxed(store) }, backchannelLogout: { store } }),
  };

  test.each(Object.keys(SETUPS))("each back-channel logout ends the user's login, with %s", async (setup) => {
    const app = await startOpenId(SETUPS[setup](sessionStore(expressSession, await open())));
    let cookie;
    for (const jti of ["first", "second", "third"]) {
      // The browser still has the cookie of the ended session.
      ({ cookie } = await app.logIn(cookie));
      expect(await app.me(cookie)).toBe("ada");
      expect(await app.logOutByProvider(jti)).toBe(204);
      expect(await app.me(cookie), `after the ${jti} logout`).toBeNull();
    }
  });

  test("the provider gets an error for its second logout if a wrapper hides the note", async () => {
    const app = await startOpenId(SETUPS["one store"](boxed(sessionStore(expressSession, await open()))));
    expect(await app.logOutByProvider("first")).toBe(204);
    await app.logIn();
    expect(await app.logOutByProvider("second")).toBe(400);
  });

  test("a slow request cannot undo a logout", async () => {
    const app = await startOpenId({ session: { store: sessionStore(expressSession, await open()) } });
    const { cookie } = await app.logIn();
    const slow = app.get("/slow", cookie);
    const [finish] = await once(app.gate, "paused");
    await (await app.get("/logout", cookie)).text();
    finish();
    expect(await (await slow).text()).toBe("ENOENT");
    expect(await app.me(cookie)).toBeNull();
  });

  test.each([
    ["fails with a genid that reuses ids", { genid: () => DEVICE }, "ENOENT"],
    ["works without a genid", {}, null],
  ])("a login after a logout %s", async (_, options, code) => {
    const app = await startOpenId({ session: { store: sessionStore(expressSession, await open()), ...options } });
    const { cookie } = await app.logIn();
    await (await app.get("/logout", cookie)).text();
    expect(await app.logIn()).toMatchObject({ code });
  });
});
