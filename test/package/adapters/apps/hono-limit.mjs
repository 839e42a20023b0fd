// A Hono application that limits each user.
import { Hono } from "hono";
import { openStore } from "kvraft/server";

import { serve } from "./serve.mjs";

export const kv = await openStore({ dataDir: process.env.DATA_DIR, shared: true });
export const callerOf = (context) => context.req.query("user");
const app = new Hono();

// The guide's example goes here.

app.get("/", (context) => context.json(true));
serve(app.fetch);
