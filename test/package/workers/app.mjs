// A web application that runs as several workers on one shared store. The test appends the manual's recipes.
import express from "express";
import { rateLimit } from "express-rate-limit";
import { RateLimitStore } from "kvraft/express-rate-limit";
import { openStore } from "kvraft/server";

const kv = await openStore({ dataDir: process.env.DATA_DIR, shared: true });
export const job = kv.every("report", 200, ({ dueMs }) => kv.increment(`runs/${dueMs}`));

const app = express();
app.use((_, response, next) => {
  response.set("Worker", String(process.pid));
  next();
});
app.use("/login", rateLimit({ store: new RateLimitStore(kv), windowMs: 3_600_000, limit: 10 }));
app.get("/login", (_, response) => response.end());
app.get("/ticket", async (_, response) => response.json(await kv.increment("ticket")));
app.post("/upload", (request, response) => {
  if (request.headers.expect === undefined) response.flushHeaders();
  request.resume().on("end", async () => response.end(String(await kv.increment("uploads"))));
});
export const server = app.listen(Number(process.env.PORT), "127.0.0.1");
