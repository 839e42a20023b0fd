// One process of a web shop that uses all four adapters. It reports its port to the parent process.
import express from "express";
import { rateLimit } from "express-rate-limit";
import session from "express-session";
import Keyv from "keyv";
import { RateLimitStore } from "kvraft/express-rate-limit";
import { sessionStore } from "kvraft/express-session";
import { KeyvKvraft } from "kvraft/keyv";
import { connect } from "kvraft/server";
import { kvraftDriver } from "kvraft/unstorage";
import { createStorage } from "unstorage";

const { clerk } = connect();
const cache = new Keyv({ store: new KeyvKvraft(clerk, { prefix: "shop/cache/" }), throwOnErrors: true });
const storage = createStorage({ driver: kvraftDriver(clerk, { prefix: "shop/items/" }) });
const changed = [];
await storage.watch((event, key) => changed.push(`${event} ${key}`));

const app = express();
const store = sessionStore(session, clerk, { prefix: "shop/sessions/" });
app.use(
  session({ secret: "for cookies", resave: false, saveUninitialized: false, cookie: { maxAge: 600_000 }, store }),
);
app.get("/visit", (request, response) => {
  request.session.visits = (request.session.visits ?? 0) + 1;
  request.session.save((error) => response.status(error ? 500 : 200).json(request.session.visits));
});
app.get("/visits", (request, response) => response.json(request.session.visits ?? 0));
app.get("/logout", (request, response) => request.session.destroy(() => response.json(true)));

const counters = new RateLimitStore(clerk, { prefix: "shop/rate/" });
const limiter = rateLimit({
  windowMs: 600_000,
  limit: Number(process.argv[2]),
  standardHeaders: "draft-7",
  store: counters,
});
app.get("/limited", limiter, (request, response) => response.json(request.rateLimit.used));

app.get("/set/:key", async ({ params: { key } }, response) => {
  await Promise.all([cache.set(key, { key }, 600_000), storage.setItem(key, { key }, { ttl: 600 })]);
  response.json(true);
});
app.get("/get/:key", async ({ params: { key } }, response) =>
  response.json([await cache.get(key), await storage.getItem(key)]),
);
app.get("/changed", (_request, response) => response.json(changed));

const server = app.listen(0, "127.0.0.1", () => process.send(server.address().port));
