// Each adapter must satisfy its library's own types.
import fastifySession from "@fastify/session";
import { rateLimit } from "express-rate-limit";
import session from "express-session";
import type { FastifyInstance } from "fastify";
import fastifySession111 from "fastify-session111";
import { rateLimiter } from "hono-rate-limiter";
import Keyv from "keyv";
import Keyv6 from "keyv6";
import { RateLimitStore } from "kvraft/express-rate-limit";
import { sessionStore } from "kvraft/express-session";
import { KeyvKvraft } from "kvraft/keyv";
import type { Clerk } from "kvraft/server";
import configuredDriver, { kvraftDriver } from "kvraft/unstorage";
import { createStorage } from "unstorage";

export function useAll(clerk: Clerk | Promise<Clerk>): unknown[] {
  return [
    rateLimit({ store: new RateLimitStore(clerk) }),
    rateLimiter({ store: new RateLimitStore(clerk), keyGenerator: () => "ada" }),
    session({ secret: "for cookies", store: sessionStore(session, clerk) }),
    new Keyv({ store: new KeyvKvraft(clerk) }),
    new Keyv(new KeyvKvraft(clerk)),
    new Keyv6({ store: new KeyvKvraft(clerk) }),
    createStorage({ driver: kvraftDriver(clerk) }),
    createStorage({ driver: configuredDriver({ dataDir: "data", ttl: 60 }) }),
  ];
}

export function useInFastify(app: FastifyInstance, clerk: Clerk): void {
  app.register(fastifySession, { secret: "for cookies", store: sessionStore(fastifySession, clerk) });
  app.register(fastifySession111, { secret: "for cookies", store: sessionStore(fastifySession111, clerk) });
}

/** Programs have cast the plugin to this type, because its own was refused. */
declare const castPlugin: { Store: new () => fastifySession.SessionStore };

declare abstract class NamedStore extends session.Store {
  name(): string;
}

export function keepTheTypeOfTheStore(clerk: Clerk): session.Store[] {
  sessionStore({ Store: NamedStore }, clerk).name() satisfies string;
  sessionStore(castPlugin, clerk) satisfies fastifySession.SessionStore;
  // @ts-expect-error The module must come first.
  sessionStore(clerk, clerk);
  return [sessionStore<session.Store>(session, clerk), sessionStore(session, clerk).on("connect", () => {})];
}
