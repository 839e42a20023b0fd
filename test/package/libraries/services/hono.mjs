import { serve } from "@hono/node-server";
import { Hono } from "hono";
import { connect } from "kvraft/server";

const client = connect();
const app = new Hono().post("/count", async (c) => {
  const { by } = await c.req.json();
  return Number.isInteger(by) ? c.json(await client.clerk.increment("count", by)) : c.body(null, 400);
});

const server = serve({ fetch: app.fetch, port: 80 });
process.once("SIGTERM", () => server.close(() => client.close()));
