// An application and one of its libraries may each have an installed copy of the package. Here the sources are the
// application's copy, which makes the Clerk, and the built bundle is the library's.

import { expect, test, vi } from "vitest";

import { incrementOnCommit, type Transaction } from "../../../kvraft/index.js";
import { InvalidArgumentError } from "../../../runtime/index.js";
import { BUILT_SERVER } from "../../harness/process/processes.js";
import { clerkStory } from "../../harness/sim/clerk-story.js";

const library: typeof import("../../../server/index.js") = await import(BUILT_SERVER);

test("the library's incrementOnCommit takes the application's tx, with bounds and a TTL", () =>
  clerkStory(1, { size: 1 }, async ({ clerk }) => {
    expect(library.incrementOnCommit).not.toBe(incrementOnCommit);
    await clerk.put("stock", "1");
    const sell = (id: number) =>
      clerk.transaction((tx) => {
        library.incrementOnCommit(tx, "stock", -1, { atLeast: 0 });
        library.incrementOnCommit(tx, "revenue", 500, { ttlMs: 60_000 });
        tx.put(`orders/${id}`, "lamp");
      });
    await sell(1);
    await expect(sell(2)).rejects.toMatchObject({ code: "OUT_OF_BOUNDS", key: "stock" });
    expect(await clerk.get("stock")).toBe("0");
    expect(await clerk.entry("revenue")).toMatchObject({ value: "500", remainingMs: expect.any(Number) });
    expect(await library.countKeys(clerk, "orders/")).toBe(1);
  }));

test.each<[string, (tx: Transaction) => void, string]>([
  ["the library", (tx) => library.incrementOnCommit(tx, "n", 0.5), "a safe integer"],
  ["the application", (tx) => library.incrementOnCommit(tx, 5 as never), "a key must be"],
])("an argument that the copy of %s refuses gives an error that both copies know", (_, body, message) =>
  clerkStory(1, { size: 1 }, async ({ clerk }) => {
    const error = await clerk.transaction(body).catch((thrown: unknown) => thrown);
    expect(error).toMatchObject({ code: "INVALID_ARGUMENT", message: expect.stringContaining(message) });
    expect(error).toBeInstanceOf(InvalidArgumentError);
    expect(error).toBeInstanceOf(library.InvalidArgumentError);
  }),
);

test.each<[string, (tx: Transaction) => object]>([
  ["a proxy", (tx) => new Proxy(tx, {})],
  ["a proxy that binds methods", (tx) => new Proxy(tx, { get: (_, name) => Reflect.get(tx, name).bind(tx) })],
  ["a spread", (tx) => ({ ...tx })],
  ["an heir", (tx) => Object.create(tx)],
  ["an object without a prototype", (tx) => Object.assign(Object.create(null), tx)],
])("both copies refuse %s in place of tx", (_, wrap) =>
  clerkStory(1, { size: 1 }, async ({ clerk }) => {
    for (const increment of [incrementOnCommit, library.incrementOnCommit]) {
      await expect(clerk.transaction((tx) => increment(wrap(tx) as Transaction, "n"))).rejects.toMatchObject({
        code: "INVALID_ARGUMENT",
        message: expect.stringContaining("not a wrapper or a copy of it. Pass that object"),
      });
    }
    expect(await clerk.read("n")).toBeNull();
  }),
);

test("a program's own tx is refused without being asked for any member", () => {
  const get = vi.fn<() => unknown>(() => () => true);
  const mock = new Proxy({}, { get }) as Transaction;
  expect(() => library.incrementOnCommit(mock, "n")).toThrow("not a wrapper");
  expect(get).not.toHaveBeenCalled();
});

test("a tx keeps the protocol by which other releases buffer an increment", () =>
  clerkStory(1, { size: 1 }, async ({ clerk }) => {
    await clerk.transaction((tx) => {
      const buffer = Object.getPrototypeOf(tx)[Symbol.for("kvraft.key.bufferIncrement")];
      expect(buffer.call(tx, ["n", 2, 0, null], 60_000)).toBe(true);
      expect(buffer.call({ ...tx }, ["n", 1, null, null], undefined)).toBe(false);
    });
    expect(await clerk.entry("n")).toMatchObject({ value: "2", remainingMs: expect.any(Number) });
  }));

test("the library's deleteRangeOnCommit takes the application's tx, by a protocol that other releases keep", () =>
  clerkStory(1, { size: 1 }, async ({ clerk }) => {
    await Promise.all(["a/1", "a/2", "b/1", "b/2"].map((key) => clerk.put(key, "")));
    await clerk.transaction((tx) => {
      library.deleteRangeOnCommit(tx, "a/", { after: "a/1" });
      const buffer = Object.getPrototypeOf(tx)[Symbol.for("kvraft.key.bufferRangeDelete")];
      expect([buffer.call(tx, "b/", { before: "b/2" }), buffer.call({ ...tx }, "", {})]).toEqual([true, false]);
    });
    expect((await clerk.list("")).entries.map(({ key }) => key)).toEqual(["a/1", "b/2"]);
  }));
