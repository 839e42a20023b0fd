import Fastify, { type FastifyRequest } from "fastify";
import { connect } from "kvraft/server";

type Increment = FastifyRequest<{ Body: { by: number } }>;

const client = connect();
const app = Fastify({ logger: true }).addHook("onClose", () => client.close());
const body = { type: "object", required: ["by"], properties: { by: { type: "integer" } } };
app.post("/count", { schema: { body } }, (request: Increment) => client.clerk.increment("count", request.body.by));

await app.listen({ port: 80 });
process.once("SIGTERM", () => void app.close());
