// A Fastify application with a common rate limit, and two routes that have their own.
import Fastify from "fastify";
import { openStore } from "kvraft/server";

export const kv = await openStore({ dataDir: process.env.DATA_DIR, shared: true });
const app = Fastify();

// The guide's example goes here.

app.get("/", async () => true);
app.get("/login", { config: { rateLimit: { max: 2 } } }, async () => true);
app.get("/report", { config: { rateLimit: { max: 3, timeWindow: "1 hour" } } }, async () => true);

await app.listen({ port: 0, host: "127.0.0.1" });
process.send(app.server.address().port);
