// The Clerk's calls on keys and ranges, and its two ways to close.

import { BRIEF_MS, bytesOf, close, collect, DAY_MS, expiring, HOUR_MS } from "./method.js";
import { race, range, read, solo, write, type Methods } from "./method.js";

/** A read between two writes is slow if its value is above 1 MiB. */
const HUGE_LENGTH = 1_200_000;

export const KEY_METHODS: Methods = {
  "clerk.get": read(({ clerk }, { key, options }) => clerk.get(key, options)),
  "clerk.getJSON": read(({ clerk }, { key, options }) => clerk.getJSON(key, options)),
  "clerk.read": read(({ clerk }, { key, options }) => clerk.read(key, options)),
  "clerk.entry": read(({ clerk }, { key, options }) => clerk.entry(key, options)),

  "clerk.list": range(({ clerk }, { key, options }) => clerk.list(key, options)),
  "clerk.list after null": range(({ clerk }, { key, options }) =>
    clerk.list("", { ...options, after: null, before: `${key}!` }),
  ),
  "clerk.list reversed": solo(({ clerk }, { options }) =>
    clerk.list("", { ...options, reverse: true, limit: 3, withTtl: true }),
  ),
  "clerk.list at a revision": solo(async ({ clerk }, { key, value, options }) => {
    const { revision } = await clerk.list(key);
    await clerk.put(key, value);
    return await clerk.list("", { ...options, from: key, limit: 2, at: revision });
  }),
  "clerk.scan": solo(({ clerk }, { key, options }) => collect(clerk.scan(key, { ...options, withTtl: true }))),
  "clerk.scan keys": solo(({ clerk }, { key, options }) =>
    collect(clerk.scan("", { ...options, after: key, keysOnly: true })),
  ),
  "clerk.countKeys": range(async ({ clerk, countKeys }, { key, options }) => countKeys(clerk, key, options)),
  "clerk.countKeys after a key": solo(async ({ clerk, countKeys }, { key }) => countKeys(clerk, "", { after: key })),

  "clerk.put": write(({ clerk }, { key, value, options }) => clerk.put(key, value, options)),
  "clerk.put with TTL": write(({ clerk }, { key, value, options }) =>
    clerk.put(key, value, { ...options, ttlMs: DAY_MS }),
  ),
  "clerk.put large": write(({ clerk }, { key, value, options }) => clerk.put(key, value.padEnd(5000), options)),
  "clerk.put bytes": solo(({ clerk }, { key, value, options }) => {
    const bytes = bytesOf(value);
    const written = clerk.put(key, bytes, options);
    // A caller may reuse its buffer at once.
    bytes.fill(7);
    return written;
  }),
  "clerk.put that expires": expiring(({ clerk }, { key, value, options }) =>
    clerk.put(key, value, { ...options, ttlMs: BRIEF_MS }),
  ),
  "other.put huge": race(({ other }, { key, value }) => other.put(key, value.padEnd(HUGE_LENGTH))),
  "clerk.putJSON": solo(({ clerk }, { key, value, options }) =>
    clerk.putJSON(key, { value, list: [1, null] }, { ...options, ttlMs: HOUR_MS }),
  ),
  "clerk.putJSON of a Map": solo(({ clerk }, { key, options }) => clerk.putJSON(key, new Map([[1, 2]]), options)),
  "clerk.putIf": write(({ clerk }, { key, value, options }) => clerk.putIf(key, value, 0, options)),
  "clerk.putIf at its version": solo(async ({ clerk }, { key, value, options }) => {
    const version = (await clerk.entry(key))?.version ?? 0;
    return await clerk.putIf(key, bytesOf(value), version, { ...options, ttlMs: HOUR_MS });
  }),
  "clerk.append": write(({ clerk }, { key, value, options }) => clerk.append(key, value, options)),
  "clerk.increment": write(({ clerk }, { key, options }) => clerk.increment(key, 1, options)),
  "clerk.increment with TTL": solo(({ clerk }, { key, options }) =>
    clerk.increment(key, -5, { ...options, ttlMs: HOUR_MS }),
  ),
  "clerk.increment to the limit": solo(({ clerk }, { key, options }) =>
    clerk.increment(key, Number.MAX_SAFE_INTEGER, options),
  ),
  "clerk.touch": write(({ clerk }, { key, options }) => clerk.touch(key, DAY_MS, options)),
  "clerk.touch that expires": expiring(({ clerk }, { key, options }) => clerk.touch(key, BRIEF_MS, options)),
  "clerk.delete": write(({ clerk }, { key, options }) => clerk.delete(key, options)),
  "clerk.deleteRange": write(({ clerk }, { key, options }) => clerk.deleteRange(key, options)),
  "clerk.deleteRange after a key": solo(({ clerk }, { key, options }) =>
    clerk.deleteRange("a", { ...options, after: `a${key.slice(1)}` }),
  ),

  "clerk.close": close(({ clerk }) => clerk.close()),
  "clerk.asyncDispose": close(({ clerk }) => clerk[Symbol.asyncDispose]()),
};
