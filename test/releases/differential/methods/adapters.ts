// The calls of the four adapters, as their libraries make them.

import { promisify } from "node:util";

import { BRIEF_MS, bytesOf, collect, compound, DAY_MS, expiring, HOUR_MS, isMarker } from "./method.js";
import { read, solo, write, type Methods, type Targets } from "./method.js";

const KEYV: Methods = {
  "keyv.get": read(({ keyv }, { key }) => keyv.get(key)),
  "keyv.has": read(({ keyv }, { key }) => keyv.has(key)),
  "keyv.set": write(({ keyv }, { key, value }) => keyv.set(key, value)),
  "keyv.set with TTL": write(({ keyv }, { key, value }) => keyv.set(key, value, DAY_MS)),
  "keyv.set that expires": expiring(({ keyv }, { key, value }) => keyv.set(key, value, BRIEF_MS)),
  "keyv.set in a namespace": solo(({ keyv }, { key, otherKey, value }) => {
    keyv.namespace = otherKey;
    return keyv.set(key, value, 0).finally(() => (keyv.namespace = undefined));
  }),
  "keyv.delete": write(({ keyv }, { key }) => keyv.delete(key)),
  "keyv.getMany": solo(({ keyv }, { key, otherKey }) => keyv.getMany([key, otherKey])),
  "keyv.hasMany": solo(({ keyv }, { key, otherKey }) => keyv.hasMany([key, otherKey])),
  "keyv.setMany": solo(({ keyv }, { key, otherKey, value }) =>
    keyv.setMany([
      { key, value },
      { key: otherKey, value, ttl: HOUR_MS },
    ]),
  ),
  "keyv.deleteMany": solo(({ keyv }, { key, otherKey }) => keyv.deleteMany([key, otherKey])),
  "keyv.iterator": solo(({ keyv }) => collect(keyv.iterator())),
  "keyv.clear": solo(({ keyv }) => keyv.clear()),
};

const UNSTORAGE: Methods = {
  "unstorage.getItem": read(({ unstorage }, { key }) => unstorage.getItem(key)),
  "unstorage.hasItem": read(({ unstorage }, { key }) => unstorage.hasItem(key)),
  "unstorage.setItem": write(({ unstorage }, { key, value }) => unstorage.setItem(key, value)),
  "unstorage.setItem with TTL": solo(({ unstorage }, { key, value }) => unstorage.setItem(key, value, { ttl: 7200 })),
  "unstorage.setItem that expires": expiring(({ unstorage }, { key, value }) =>
    unstorage.setItem(key, value, { ttl: BRIEF_MS / 1000 }),
  ),
  "unstorage.removeItem": write(({ unstorage }, { key }) => unstorage.removeItem(key)),
  "unstorage.getItemRaw": solo(({ unstorage }, { key }) => unstorage.getItemRaw(key)),
  "unstorage.setItemRaw": solo(({ unstorage }, { key, value }) => unstorage.setItemRaw(key, bytesOf(value))),
  "unstorage.getMeta": solo(({ unstorage }, { key }) => unstorage.getMeta(key)),
  "unstorage.getKeys": solo(({ unstorage }, { key }) => unstorage.getKeys(key.slice(0, 1))),
  "unstorage.clear": solo(({ unstorage }, { key }) => unstorage.clear(key)),
  "unstorage.getInstance": solo(async ({ unstorage, clerk }) => unstorage.getInstance() === clerk),
  "unstorage.watch": solo(async ({ unstorage }, { key, value }) => {
    let listener: (...event: unknown[]) => void;
    const nextEvent = () => new Promise((resolve) => (listener = (...event) => resolve(event)));
    const stop = await unstorage.watch((...event) => listener(...event));
    try {
      const [set] = await Promise.all([nextEvent(), unstorage.setItem(key, value)]);
      const [removed] = await Promise.all([nextEvent(), unstorage.removeItem(key)]);
      return [set, removed];
    } finally {
      stop();
    }
  }),
  "unstorage.dispose": solo(async ({ unstorage }) => {
    await unstorage.watch(() => {});
    return unstorage.dispose();
  }),
};

const callSessions = ({ sessions }: Targets, name: string, ...args: unknown[]): Promise<unknown> =>
  promisify(sessions[name].bind(sessions))(...args);
const sessionOf = (user: string) => ({ cookie: {}, user });
/** Fastify's new session says that it is one. */
const newSessionOf = (user: string) => ({ ...sessionOf(user), save() {}, isPersisted: () => false });
const sessionFor = (user: string, hours: number) => ({
  cookie: { originalMaxAge: hours * HOUR_MS, expires: new Date(Date.now() + hours * HOUR_MS) },
  user,
});

/**
 * Calls a method that ends sessions, and deletes their markers, because the programs reuse ids and list all keys. If
 * the build has left no marker, a stand-in keeps the later revisions and versions equal.
 */
async function endSessions(targets: Targets, name: string, ...args: unknown[]): Promise<unknown> {
  const { other } = targets;
  const result = await callSessions(targets, name, ...args);
  const markers = (await collect(other.scan("sessions/"))).map(({ key }) => key).filter(isMarker);
  const standIns = markers.length === 0 ? ["stand-in"] : [];
  await other.compare(
    [],
    ["ended", ...standIns].map((key) => ["put", key, ""]),
  );
  await other.compare(
    [],
    [...markers, ...standIns].map((key) => ["delete", key]),
  );
  return result;
}

const SESSIONS: Methods = {
  "sessions.get": read((targets, { key }) => callSessions(targets, "get", key)),
  "sessions.set": write((targets, { key, value }) => callSessions(targets, "set", key, newSessionOf(value))),
  "sessions.set of plain data": solo((targets, { key, value }) => callSessions(targets, "set", key, sessionOf(value))),
  "sessions.set with a date": solo((targets, { key, value }) =>
    callSessions(targets, "set", key, sessionFor(value, 2)),
  ),
  "sessions.set with a past date": solo((targets, { key, value }) =>
    endSessions(targets, "set", key, sessionFor(value, -1)),
  ),
  "sessions.destroy": solo((targets, { key }) => endSessions(targets, "destroy", key)),
  "sessions.touch": compound((targets, { key, value }) => callSessions(targets, "touch", key, sessionOf(value))),
  "sessions.touch with a date": solo((targets, { key, value }) =>
    callSessions(targets, "touch", key, sessionFor(value, 5)),
  ),
  "sessions.length": solo((targets) => callSessions(targets, "length")),
  "sessions.all": solo((targets) => callSessions(targets, "all")),
  "sessions.clear": solo((targets) => endSessions(targets, "clear")),
};

const LIMITER: Methods = {
  "limiter.get": read(({ limiter }, { key }) => limiter.get(key)),
  "limiter.resetKey": write(({ limiter }, { key }) => limiter.resetKey(key)),
  "limiter.increment": compound(({ limiter }, { key }) => limiter.increment(key)),
  "limiter.increment of a number": solo(({ limiter }) => limiter.increment(42)),
  "limiter.decrement": solo(({ limiter }, { key }) => limiter.decrement(key)),
  "limiter.resetAll": solo(({ limiter }) => limiter.resetAll()),
  "limiter.init": solo(async ({ limiter }) => [limiter.init({ windowMs: 3 * HOUR_MS }), limiter.prefix]),
};

export const ADAPTER_METHODS: Methods = { ...KEYV, ...UNSTORAGE, ...SESSIONS, ...LIMITER };
