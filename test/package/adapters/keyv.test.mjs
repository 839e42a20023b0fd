// Keyv's own test suite judges the adapter. That suite is for Keyv 5, so Keyv 6 gets the cases in which the two differ.
import { EventEmitter } from "node:events";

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
  // One of these tests gives two Keyv instances the same store, which the adapter refuses.
  class KeyvWithOwnStore extends Keyv {
    constructor(options) {
      super({ ...options, store: store() });
    }
  }
  describe("iterator", () => keyvIteratorTests(vitest, KeyvWithOwnStore, store));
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

describe.each([
  [5, Keyv],
  [6, Keyv6],
])("a second Keyv %i", (version, Library) => {
  test.each(["pages", undefined])("is refused on the store of one with the namespace %s", async (namespace) => {
    const store = new KeyvKvraft(kv, { prefix: `shared-${version}/` });
    const first = new Library({ store, ...(namespace && { namespace }) });
    expect(() => new Library({ store, namespace: "tokens" })).toThrow("give each Keyv its own KeyvKvraft");
    await first.set("a", "kept");
    expect(await first.get("a")).toBe("kept");
  });

  test("may repeat the first one's namespace, as after a hot reload", async () => {
    const store = new KeyvKvraft(kv, { prefix: `reloaded-${version}/` });
    await new Library({ store, namespace: "pages" }).set("a", "kept");
    expect(await new Library({ store, namespace: "pages" }).get("a")).toBe("kept");
  });

  test("is not assumed if the program listens for errors, and changes the namespace", () => {
    const store = new KeyvKvraft(kv, { prefix: "alone/" }).on("error", () => {});
    const keyv = new Library({ store, namespace: "first" });
    store.on("error", () => {});
    keyv.namespace = "second";
    expect(store.namespace).toBe("second");
  });

  test("is not assumed if the program forwards the store's errors as Keyv does", () => {
    class Cache extends EventEmitter {
      store = new KeyvKvraft(kv, { prefix: "forwarded/" }).on("error", (error) => this.emit("error", error));
      keyv = new Library({ store: this.store, namespace: "pages" });
    }
    expect(new Cache().store.namespace).toBe("pages");
  });

  test("on another store without a prefix needs another namespace", async () => {
    const own = await openStore();
    vitest.onTestFinished(() => own.close());
    const open = (namespace) => new Library({ store: new KeyvKvraft(own), namespace });
    ["pages", "tokens"].forEach(open);
    expect(() => open("pages")).toThrow("give this one a prefix of its own");
  });
});
