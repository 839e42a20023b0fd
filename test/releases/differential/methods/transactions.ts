// The Clerk's calls that change several keys atomically.

import { bytesOf, HOUR_MS, pair, solo, type Methods } from "./method.js";

export const TRANSACTION_METHODS: Methods = {
  "clerk.compare": pair(({ clerk }, { key, otherKey, value, options }) =>
    clerk.compare(
      [],
      [
        ["put", key, value],
        ["put", otherKey, value],
      ],
      [],
      options,
    ),
  ),
  "clerk.compare versions": solo(({ clerk }, { key, otherKey, value, options }) =>
    clerk.compare(
      [[key, "version", ">", 0]],
      [
        ["get", key],
        ["delete", key],
        ["append", otherKey, value],
      ],
      [["put", key, bytesOf(value), { ttlMs: HOUR_MS }]],
      options,
    ),
  ),
  "clerk.compare values": solo(({ clerk }, { key, otherKey, options }) =>
    clerk.compare([[key, "value", "=", null]], [["deleteRange", `${otherKey}/`]], [["get", otherKey]], options),
  ),

  "clerk.transaction": solo(({ clerk }, { key, otherKey, value, options }) =>
    clerk.transaction(async (tx) => {
      const before = await tx.entry(key);
      tx.delete(key);
      tx.put(otherKey, before?.value ?? value, { ttlMs: HOUR_MS });
      tx.putJSON(`${key}/copy`, [value]);
      return [before, await tx.get(key).catch(String), await tx.getJSON(`${key}/copy`), await tx.list(key)];
    }, options),
  ),
  "clerk.transaction that only reads": solo(({ clerk }, { key, options }) =>
    clerk.transaction((tx) => tx.get(key), options),
  ),
  "clerk.transaction that lingers": solo(({ clerk, linger }, { key, value, options }) =>
    clerk.transaction(async (tx) => {
      tx.put(key, value);
      await linger();
    }, options),
  ),
  "clerk.transaction that throws": solo(({ clerk }, { key, value, options }) =>
    clerk.transaction((tx) => {
      tx.put(key, value);
      throw new RangeError("the body has failed");
    }, options),
  ),
};
