// @module-tag slow
// test/properties/ranges.test.ts checks which keys the bounds select.

import { expect } from "vitest";

import { countKeys, deleteRangeOnCommit } from "../../../kvraft/index.js";
import { onEveryClerk } from "./clerks.js";

const KEYS = ["t/1", "t/2", "t/3"];
const keysOf = ({ entries }) => entries.map(({ key }) => key);

async function scanned(kv, options) {
  const keys = [];
  for await (const { key } of kv.scan("t/", options)) keys.push(key);
  return keys;
}

const LISTS = [
  async (kv, options) => keysOf(await kv.list("t/", options)),
  scanned,
  async (kv, options) => keysOf(await kv.transaction((tx) => tx.list("t/", options))),
];
const count = (kv, bounds) => countKeys(kv, "t/", bounds);
const DELETES = [
  (kv, bounds) => kv.deleteRange("t/", bounds),
  (kv, bounds) => kv.compare([], [["deleteRange", "t/", bounds]]),
  (kv, bounds) => kv.transaction((tx) => deleteRangeOnCommit(tx, "t/", bounds)),
];
const BOUNDS = ["from", "after", "before"];

const refusal = (text) => ({ code: "INVALID_ARGUMENT", message: expect.stringContaining(text) });

onEveryClerk("every range refuses a bound that lacks its prefix, or is no string", async ({ kv }) => {
  await Promise.all(KEYS.map((key) => kv.put(key, "")));
  for (const call of [...LISTS, count, ...DELETES]) {
    for (const name of BOUNDS) {
      const advice = `${name} "2" lacks the prefix "t/"; pass a whole key, such as "t/2"`;
      await expect(call(kv, { [name]: "2" })).rejects.toMatchObject({ ...refusal(advice), field: name });
      await expect(call(kv, { [name]: "u" })).rejects.toMatchObject(refusal("lacks the prefix"));
      for (const bound of [2, 0, false, new Date(0), () => "t/2"]) {
        await expect(call(kv, { [name]: bound })).rejects.toMatchObject(refusal("must be a whole key"));
      }
    }
  }
  expect(keysOf(await kv.list("t/"))).toEqual(KEYS);
  await expect(kv.list("t/", { limit: "3" })).rejects.toThrow('not "3"');
});

onEveryClerk("a read takes a whole key beside its prefix as a bound, and a delete does not", async ({ kv }) => {
  await Promise.all(["t/a/1", "t/b/1", "t/c/1"].map((key) => kv.put(key, "")));
  const lists = [(options) => kv.list("t/b/", options), (options) => kv.transaction((tx) => tx.list("t/b/", options))];
  for (const [bounds, keys] of [
    [{ from: "t/a/1", before: "t/c/2" }, ["t/b/1"]],
    [{ after: "t/c/2", before: "t/a/0", reverse: true }, ["t/b/1"]],
    [{ after: "t/c/0" }, []],
    [{ before: "t/a/2" }, []],
    [{ from: "t/a/2", reverse: true }, []],
  ]) {
    for (const list of lists) expect(keysOf(await list(bounds))).toEqual(keys);
  }
  expect(await countKeys(kv, "t/b/", { from: "t/a/1", before: "t/c/2" })).toBe(1);
  await expect(kv.deleteRange("t/b/", { before: "t/c/2" })).rejects.toMatchObject(refusal("lacks the prefix"));
});

onEveryClerk("a missing bound is none in a read, and is refused in a delete", async ({ kv }) => {
  await Promise.all(KEYS.map((key) => kv.put(key, "")));
  for (const bounds of BOUNDS.flatMap((name) => [undefined, null, ""].map((bound) => ({ [name]: bound })))) {
    for (const list of LISTS) expect(await list(kv, bounds)).toEqual(KEYS);
    expect(await count(kv, bounds)).toBe(3);
    for (const remove of DELETES) await expect(remove(kv, bounds)).rejects.toMatchObject(refusal("skip the call"));
  }
  for (const remove of DELETES) {
    await expect(remove(kv, { befor: undefined })).rejects.toMatchObject(refusal("did you mean before?"));
  }
  expect(await kv.deleteRange("t/", { signal: undefined })).toBe(3);
});

onEveryClerk("a range whose bounds have crossed is empty, in both directions", async ({ kv }) => {
  await kv.put("t/2", "");
  for (const list of LISTS) {
    expect(await list(kv, { from: "t/3", before: "t/1", reverse: true })).toEqual(["t/2"]);
    expect(await list(kv, { from: "t/2", before: "t/2", reverse: true })).toEqual([]);
    for (const name of ["from", "after"]) {
      expect(await list(kv, { [name]: "t/1", before: "t/3", reverse: true })).toEqual([]);
      expect(await list(kv, { [name]: "t/3", before: "t/1" })).toEqual([]);
    }
  }
});

onEveryClerk("a reverse tx.list conflicts only with changes in the part that it has read", async ({ kv }) => {
  await Promise.all([2, 4, 6, 8].map((i) => kv.put(`t/log/${i}`, "")));
  const inserts = ["t/log/9", "t/log/1"];
  const newest = [];
  await kv.transaction(async (tx) => {
    const { entries } = await tx.list("t/log/", { reverse: true, limit: 1 });
    newest.push(entries[0].key);
    await kv.put(inserts.shift(), "");
    tx.put("t/newest", entries[0].key);
  });
  expect(newest).toEqual(["t/log/8", "t/log/9"]);
});
