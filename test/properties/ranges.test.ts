// @module-tag slow
// Every call on a range selects the same keys as a filter on a sorted array.

import * as fc from "fast-check";
import { expect, test } from "vitest";

import { openStore } from "../../server/index.js";
import { simulate } from "../../sim/index.js";
import { byDepth, SEED } from "../harness/runner/depth.js";

const order = (a, b) => Buffer.compare(Buffer.from(a), Buffer.from(b));
const keysOf = (entries) => entries.map(({ key }) => key);

// The last two sort differently as UTF-8 and as UTF-16.
const key = fc.string({ unit: fc.constantFrom("a", "b", "\0", "\uffff", "💩"), minLength: 1, maxLength: 2 });
const bound = fc.oneof(key, key, fc.constantFrom(null, ""), fc.constant(undefined));
const example = fc.record({
  keys: fc.uniqueArray(key, { minLength: 5, maxLength: 20 }),
  prefix: fc.constantFrom("", "", "a"),
  bounds: fc.record({ from: bound, after: bound, before: bound }, { requiredKeys: [] }),
  limit: fc.constantFrom(0, 1, 3, Infinity),
  added: key,
  removed: key,
});

function select(keys, prefix, { from, after, before, reverse = false, limit = 0 }) {
  const compare = (a, b) => (reverse ? order(b, a) : order(a, b));
  return [...new Set(keys)]
    .filter((each) => each.startsWith(prefix))
    .filter((each) => !from || compare(each, from) >= 0)
    .filter((each) => !after || compare(each, after) > 0)
    .filter((each) => !before || compare(each, before) < 0)
    .sort(compare)
    .slice(0, limit || Infinity);
}

const lacksPrefix = (prefix, bounds) => Object.values(bounds).some((each) => each && !each.startsWith(prefix));

const fill = (kv, keys) => kv.compare([], [["deleteRange", ""], ...keys.map((each) => ["put", each, ""])]);

async function forExamples(check): Promise<void> {
  const examples = fc.sample(example, { seed: SEED, numRuns: byDepth(500, 8000) });
  await simulate({ seed: SEED }, async (runtime) => {
    const kv = await openStore({ runtime });
    for (const each of examples) {
      await fill(kv, each.keys);
      await check(kv, each).catch((cause) => Promise.reject(new Error(JSON.stringify(each), { cause })));
    }
  });
}

test.each([false, true])("list, scan and tx.list, with reverse: %s", (reverse) =>
  forExamples(async (kv, { keys, prefix, bounds, limit, added, removed }) => {
    const options = { ...bounds, limit, reverse };
    if (lacksPrefix(prefix, bounds)) {
      await expect(kv.list(prefix, options)).rejects.toMatchObject({ code: "INVALID_ARGUMENT" });
      return;
    }

    const wanted = select(keys, prefix, options);
    expect(keysOf((await kv.list(prefix, options)).entries)).toEqual(wanted);
    const scanned = [];
    for await (const entry of kv.scan(prefix, options)) scanned.push(entry);
    expect(keysOf(scanned)).toEqual(wanted);

    const changed = [...keys, added].filter((each) => each !== removed);
    let attempts = 0;
    await kv.transaction(async (tx) => {
      // A commit fails if the transaction has recorded another range than it has read.
      expect(++attempts).toBe(1);
      expect(keysOf((await tx.list(prefix, options)).entries)).toEqual(wanted);
      tx.put(added, "");
      tx.delete(removed);
      const { entries, more } = await tx.list(prefix, options);
      expect(keysOf(entries)).toEqual(select(changed, prefix, options));
      expect(more).toBe(select(changed, prefix, { ...bounds, reverse }).length > entries.length);
    });
  }),
);

const DELETES = {
  deleteRange: (kv, prefix, bounds) => kv.deleteRange(prefix, bounds),
  "the step of compare": async (kv, prefix, bounds) =>
    (await kv.compare([], [["deleteRange", prefix, bounds]])).results[0],
};

test.each(Object.keys(DELETES))("%s deletes those keys, or refuses doubtful bounds", (name) =>
  forExamples(async (kv, { keys, prefix, bounds }) => {
    const { from, after } = bounds;
    const isMissing = Object.values(bounds).some((each) => !each);
    const isRefused = isMissing || lacksPrefix(prefix, bounds) || (from !== undefined && after !== undefined);
    const deleted = isRefused ? [] : select(keys, prefix, bounds);
    const outcome = await DELETES[name](kv, prefix, bounds).catch(({ code }) => code);
    expect(outcome).toBe(isRefused ? "INVALID_ARGUMENT" : deleted.length);
    expect(keysOf((await kv.list("")).entries)).toEqual(keys.filter((each) => !deleted.includes(each)).sort(order));
  }),
);
