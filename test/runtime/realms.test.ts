// @module-tag quick
// Plain data of another realm is plain data. test/package/runners/ has the same under the real Jest.

import { runInNewContext, runInThisContext } from "node:vm";

import { expect, test } from "vitest";

import { decode, encode } from "../../runtime/index.js";

const foreign = (source) => runInNewContext(`(${source})`);

test.each([
  "{ a: [1, -0, { b: null }], c: 'text', d: 2n }",
  "[[], {}, [[{}]]]",
  "{ constructor: 1, toJSON: 2 }",
  "{ bytes: Uint8Array.of(1, 2), bare: Object.assign(Object.create(null), { a: [1] }) }",
])("%s of another realm has the same encoding, also inside a value of this one", (source) => {
  const own = runInThisContext(`(${source})`);
  expect(encode(foreign(source))).toEqual(encode(own));
  expect(decode(encode({ inner: [foreign(source)] }))).toEqual(decode(encode({ inner: [own] })));
});

test.each([
  ["new (class Account {})()", "Account"],
  ["new (class List extends Array {})()", "List"],
  ["new (class Object {})()", "Object"],
  ["new Map()", "Map"],
  ["new Date(0)", "Date"],
  ["Object.create({ inherited: 1 })", "Object"],
  ["Object.create(Object.create(null))", "undefined"],
])("%s stays refused, with its path", (source, name) => {
  expect(() => encode(foreign(`{ list: [${source}] }`), "result")).toThrow(`result.list[0] is an instance of ${name}`);
});
