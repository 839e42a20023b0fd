// A Fastify application with a common rate limit, and routes that have their own.
import Fastify from "fastify";
import { openStore } from "kvraft/server";

export const kv = await openStore({ dataDir: process.env.DATA_DIR, shared: true });
const app = Fastify();

// The guide's example goes here.

app.get("/", async () => true);
app.get("/login", { config: { rateLimit: { max: 2 } } }, async () => true);
app.get("/report", { config: { rateLimit: { max: 3, timeWindow: "1 hour" } } }, async () => true);

// This window is a little shorter at each request, as one that ends at midnight is.
let leftMs = 3_600_000;
app.get("/quota", { config: { rateLimit: { max: 3, timeWindow: () => leftMs-- } } }, async () => true);

const checkLimit = app.createRateLimit({ max: 4 });
app.get("/manual", { config: { rateLimit: false } }, async (request, reply) => {
  const { isExceeded } = await checkLimit(request);
  return reply.code(isExceeded ? 429 : 200).send();
});

app.get("/peek", { config: { rateLimit: false } }, (request) => checkLimit(request, { increment: false }));
app.get("/refund", { config: { rateLimit: false } }, (request) => checkLimit(request, { refund: true }));

await app.listen({ port: 0, host: "127.0.0.1" });
process.send(app.server.address().port);
