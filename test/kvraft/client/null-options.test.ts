// @module-tag slow
// An option that is undefined is absent, unless it is a bound of a delete. One that is null is absent or refused, and
// never becomes text or a number.

import { expect, test } from "vitest";

import { Known } from "../../../kvraft/client/arguments.js";
import { CALLS } from "../../../kvraft/client/call-table.js";
import type { Clerk } from "../../../kvraft/index.js";
import { listOptions, openStore } from "../../../server/index.js";
import { simulate } from "../../../sim/index.js";
import { SEED } from "../../harness/runner/depth.js";
import { CALL_SAMPLES, onKey, sampleArguments } from "../../harness/samples.js";

type Use = (kv: Clerk, options: object) => unknown;

/** These calls heed their TTL only if they create the key. */
const CREATING = ["putIf", "increment"];

function useOf(name: string): Use {
  const operands = onKey(CREATING.includes(name) ? "b" : "a", "2");
  return (kv, options) => kv[name](...sampleArguments(CALL_SAMPLES[name], operands, options));
}

const ROWS: (readonly [string, readonly string[], Use])[] = [
  ...Object.keys(CALL_SAMPLES).map((name) => [name, CALLS[name].known, useOf(name)] as const),
  ["tx.list", Known.listStep, (kv, options) => kv.transaction((tx) => tx.list("a", options))],
  ["tx.put", Known.putStep, (kv, options) => kv.transaction((tx) => tx.put("a", "2", options))],
  ["a put step", Known.putStep, (kv, options) => kv.compare([], [["put", "a", "2", options]])],
  ["a deleteRange step", Known.deleteRangeStep, (kv, options) => kv.compare([], [["deleteRange", "a", options]])],
];

/** Returns the call's result and the keys that it leaves in a new store, or the code of its error. */
function outcomeOf(use: Use, options: object): Promise<string> {
  return simulate({ seed: SEED }, async (runtime) => {
    const kv = await openStore({ runtime });
    await kv.put("a", "1", { ttlMs: 60_000 });
    let result = await use(kv, options);
    const iterator = result?.[Symbol.asyncIterator]?.();
    if (iterator) result = await Promise.race([iterator.next(), runtime.clock.sleep(100)]);
    return JSON.stringify([result, await kv.list("", { withTtl: true }).catch((error) => error.code)]);
  }).catch((error) => error.code ?? String(error));
}

test.each(ROWS)("%s gives null and undefined no accidental meaning", async (name, known, use) => {
  const absent = await outcomeOf(use, {});
  expect(absent).toMatch(/^\[/);
  for (const option of known) {
    const isBound = ["from", "after", "before"].includes(option);
    const ifMissing = isBound && name.includes("deleteRange") ? "INVALID_ARGUMENT" : absent;
    expect(await outcomeOf(use, { [option]: undefined }), option).toBe(ifMissing);

    let allowed = isBound ? [ifMissing] : [absent, "INVALID_ARGUMENT"];
    // A watch replays the history for `from: null`, so a program without a checkpoint misses nothing.
    if (isBound && name === "watch") allowed = [await outcomeOf(use, { from: 1 })];
    expect(allowed, option).toContain(await outcomeOf(use, { [option]: null }));
  }
});

test("listOptions takes an undefined bound, and keeps the options that an object inherits", async () => {
  await using kv = await openStore();
  for (const key of ["a/1", "a/2", "a/3"]) await kv.put(key, "");
  const page = Object.assign(Object.create({ reverse: true, limit: 2 }), { after: undefined });
  const { entries } = await kv.list("a/", listOptions(page));
  expect(entries.map(({ key }) => key)).toEqual(["a/3", "a/2"]);
});
