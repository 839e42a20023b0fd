// Each adapter must satisfy its library's own types.
import { rateLimit } from "express-rate-limit";
import session from "express-session";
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
    session({ secret: "for cookies", store: sessionStore(session, clerk) }),
    new Keyv({ store: new KeyvKvraft(clerk) }),
    new Keyv(new KeyvKvraft(clerk)),
    new Keyv6({ store: new KeyvKvraft(clerk) }),
    createStorage({ driver: kvraftDriver(clerk) }),
    createStorage({ driver: configuredDriver({ dataDir: "data", ttl: 60 }) }),
  ];
}
