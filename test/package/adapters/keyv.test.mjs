// Keyv's own test suite judges the adapter. That suite is for Keyv 5, so Keyv 6 gets the cases in which the two differ.
import keyvTestSuite, { keyvIteratorTests } from "@keyv/test-suite";
import Keyv from "keyv";
import Keyv6 from "keyv6";
import { KeyvKvraft } from "kvraft/keyv";
import { openStore } from "kvraft/server";
import * as vitest from "vitest";

const { afterAll, describe, expect, test } = vitest;
const kv = await openStore();
afterAll(() => kv.close());

describe.each(["cache/", "cache:"])("Keyv 5, under %s", (prefix) => {
  const store = () => new KeyvKvraft(kv, { prefix });
  describe("calls, values and namespaces", () => keyvTestSuite(vitest, Keyv, store));
  describe("iterator", () => keyvIteratorTests(vitest, Keyv, store));
});

describe("Keyv 6", () => {
  const open = (namespace) => new Keyv6({ store: new KeyvKvraft(kv, { prefix: "six/" }), namespace });

  test("gives the store each entry's TTL", async () => {
    await open("ttl").set("a", { b: Buffer.from("c") }, 60_000);
    expect(await open("ttl").get("a")).toEqual({ b: Buffer.from("c") });
    expect((await kv.entry("six/ttl/a")).ttlMs).toBeGreaterThan(50_000);
  });

  test("has a result for each of several keys", async () => {
    const keyv = open("many");
    expect(await keyv.setMany(["a", "b"].map((key) => ({ key, value: key })))).toEqual([true, true]);
    expect(await keyv.getMany(["a", "x"])).toEqual(["a", undefined]);
    expect(await keyv.deleteMany(["a", "x"])).toEqual([true, false]);
    expect(await keyv.deleteMany(["a", "x"])).toEqual([false, false]);
  });

  test("iterates over and clears only its namespace", async () => {
    const all = [open(undefined), open("a"), open("a/b")];
    for (const [index, keyv] of all.entries()) await keyv.set("b/k", index);
    await all[1].clear();
    const found = [];
    for (const keyv of all) for await (const pair of keyv.iterator()) found.push(pair);
    expect(found).toEqual([
      ["b/k", 0],
      ["b/k", 2],
    ]);
  });
});

test.each([
  [5, Keyv],
  [6, Keyv6],
])("a store warns once if a second Keyv %i gives it another namespace", (_, Library) => {
  const warn = vitest.vi.spyOn(process, "emitWarning").mockImplementation(() => {});
  vitest.onTestFinished(() => warn.mockRestore());
  const alone = new Library({ store: new KeyvKvraft(kv, { prefix: "alone/" }), namespace: "first" });
  alone.namespace = "second";
  const store = new KeyvKvraft(kv, { prefix: "shared/" });
  const open = (namespace) => new Library({ store, namespace });
  ["pages", "pages"].forEach(open);
  expect(warn).not.toHaveBeenCalled();
  ["tokens", "users"].forEach(open);
  expect(warn.mock.calls).toEqual([[expect.stringContaining('"tokens" replaces "pages"'), "KvraftWarning"]]);
});
