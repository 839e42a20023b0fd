// A program's own objects serve as options, although they use names that later releases have given a meaning.

import { expect, test } from "vitest";

import { openStore } from "../../../server/index.js";
import { expectWarnings } from "../../harness/warnings.js";

async function storeOfThree() {
  const kv = await openStore();
  for (const id of [1, 2, 3]) await kv.put(`a/${id}`, "");
  return kv;
}

/** Returns options that inherit a method, as the instance of a builder does. */
const withMethod = (name, options) => Object.assign(Object.create({ [name]() {} }), options);
const keysOf = ({ entries }) => entries.map(({ key }) => key);

test("a method from is no bound of a read", async () => {
  await using kv = await storeOfThree();
  const options = withMethod("from", { after: "a/1" });
  expect(keysOf(await kv.list("a/", options))).toEqual(["a/2", "a/3"]);
  expect(keysOf(await kv.transaction((tx) => tx.list("a/", options)))).toEqual(["a/2", "a/3"]);
  expect((await kv.scan("a/", options)[Symbol.asyncIterator]().next()).value.key).toBe("a/2");
});

test("a from that is no string causes a warning in a read, and an error in a delete", async () => {
  expectWarnings("list ignores a from of the type object");
  await using kv = await storeOfThree();
  expect(keysOf(await kv.list("a/", { from: new Date(0) }))).toHaveLength(3);
  await expect(kv.deleteRange("a/", { from: new Date(0) })).rejects.toThrow("must be a string");
});

test("a method after is no bound of a delete, but a function that is passed as one is refused", async () => {
  await using kv = await storeOfThree();
  await expect(kv.deleteRange("a/", { after: () => "a/2" })).rejects.toThrow("must be a string");
  expect(await kv.deleteRange("a/", withMethod("after", { from: "a/2" }))).toBe(2);
});

test("a method exact does not narrow a watch", async () => {
  await using kv = await storeOfThree();
  const watch = kv.watch("a/", withMethod("exact", { from: 1 }))[Symbol.asyncIterator]();
  await kv.put("a/", "");
  expect((await watch.next()).value.changes[0].key).toBe("a/1");
});

test("only an exact that is true narrows a follow", async () => {
  expectWarnings("follow ignores an exact of the type string");
  await using kv = await storeOfThree();
  const sizes = [];
  for (const options of [withMethod("exact", {}), { exact: "digits" }, { exact: null }, { exact: true }]) {
    for await (const { values } of kv.follow("a/", options)) {
      sizes.push(values.size);
      break;
    }
  }
  expect(sizes).toEqual([3, 3, 3, 0]);
});
