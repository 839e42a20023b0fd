// The loads of the benchmark `embedded --adapters`: the calls that a framework such as express-session makes to
// kvraft's adapter for one request, without the cost of the framework itself.

import { EventEmitter } from "node:events";
import { promisify } from "node:util";

import type * as RateLimit from "../../../adapters/express-rate-limit.js";
import type * as Sessions from "../../../adapters/express-session.js";
import type * as Keyv from "../../../adapters/keyv.js";
import type * as Unstorage from "../../../adapters/unstorage.js";
import type { Clerk } from "../../../kvraft/index.js";
import { newValue } from "./embedded.js";

const HOUR_MS = 3_600_000;
const SESSION = { cookie: {}, data: newValue() };

export interface AdapterLoad {
  create(key: string): Promise<unknown>;
  request(key: string): Promise<unknown>;
}

interface SessionStore extends Sessions.OptionalMethods {
  get(id: string, done: Sessions.Callback<unknown>): void;
  set(id: string, session: Sessions.StoredSession, done: Sessions.Callback<void>): void;
}

function cacheLoad(get: AdapterLoad["request"], set: AdapterLoad["create"]): AdapterLoad {
  return { create: set, request: (key) => (Math.random() < 0.5 ? get(key) : set(key)) };
}

/** Each is named after its import path, and gets that module from the same package as the Clerk. */
export const ADAPTERS: Readonly<Record<string, (module: unknown, clerk: Clerk) => AdapterLoad>> = {
  "express-session"(module, clerk) {
    const { sessionStore } = module as typeof Sessions;
    const store = sessionStore<object>({ Store: EventEmitter }, clerk) as SessionStore;
    const get = promisify(store.get.bind(store));
    const set = promisify(store.set.bind(store));
    const touch = promisify(store.touch.bind(store));
    return {
      create: (id) => set(id, SESSION),
      async request(id) {
        await get(id);
        await touch(id, SESSION);
      },
    };
  },
  "express-rate-limit"(module, clerk) {
    const store = new (module as typeof RateLimit).RateLimitStore(clerk);
    store.init({ windowMs: HOUR_MS });
    return { create: (key) => store.increment(key), request: (key) => store.increment(key) };
  },
  keyv(module, clerk) {
    const store = new (module as typeof Keyv).KeyvKvraft(clerk);
    return cacheLoad(
      (key) => store.get(key),
      (key) => store.set(key, newValue()),
    );
  },
  unstorage(module, clerk) {
    const driver = (module as typeof Unstorage).kvraftDriver(clerk);
    return cacheLoad(
      (key) => driver.getItem(key),
      (key) => driver.setItem(key, newValue()),
    );
  },
};
