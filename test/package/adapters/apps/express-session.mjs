// An Express application with a login.
import { once } from "node:events";

import express from "express";
import { openStore } from "kvraft/server";

export const kv = await openStore({ dataDir: process.env.DATA_DIR, shared: true });
const app = express();

// The guide's example goes here.

app.get("/me", (request, response) => response.json({ user: request.session.user }));
app.get("/login", (request, response) =>
  request.session.regenerate(() => response.json((request.session.user = "ada"))),
);
app.get("/logout", (request, response) => request.session.destroy(() => response.end()));
app.get("/clear", (_, response) => store.clear(() => response.end()));
app.get("/count", (_, response) => store.length((_error, count) => response.json(count)));
// This request has loaded its session, and changes it when the test lets it finish.
app.get("/slow", (request, response) => {
  process.send("loaded");
  process.once("message", () => {
    request.session.lastSeen = Date.now();
    request.session.save((error) => response.json(error?.message ?? "saved"));
  });
});

const server = app.listen(0, "127.0.0.1");
await once(server, "listening");
process.send(server.address().port);
