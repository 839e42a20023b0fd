// A Fastify application with a login and a cart.
import { once } from "node:events";

import Fastify from "fastify";
import { openStore } from "kvraft/server";

export const kv = await openStore({ dataDir: process.env.DATA_DIR, shared: true });
const app = Fastify();

// The guide's example goes here.

app.get("/me", async ({ session }) => ({ user: session.user, cart: session.cart }));
app.get("/add", async ({ session }) => {
  session.cart = (session.cart ?? 0) + 1;
  return session.cart;
});
// oxlint-disable-next-line no-async-endpoint-handlers -- The rule is for Express. Fastify awaits its handlers.
app.get("/login", async (request) => {
  await request.session.regenerate(["cart"]);
  request.session.user = "ada";
  return true;
});
app.get("/logout", async ({ session }) => {
  await session.destroy();
  return true;
});
// This request has loaded its session, and waits until the test lets it finish.
app.get("/slow", async () => {
  process.send("loaded");
  await once(process, "message");
  return true;
});

await app.listen({ port: 0, host: "127.0.0.1" });
process.send(app.server.address().port);
