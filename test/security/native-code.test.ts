// Options of its own give this file a worker of its own, in which no other test has loaded the addon.
// @vitest-environment-options { "isAlone": true }

import { createRequire } from "node:module";

import { expect, test } from "vitest";

import { decode, encode } from "../../runtime/index.js";

/** Lists the loaded files of msgpackr-extract, the C++ addon that comes with msgpackr. */
const nativeParts = (): string[] =>
  Object.keys(createRequire(import.meta.url).cache).filter((file) => file.includes("msgpackr-extract"));

test("no native code reads messages, even where it is installed", async () => {
  expect(decode(encode({ text: "a".repeat(100) }))).toEqual({ text: "a".repeat(100) });
  expect(nativeParts()).toEqual([]);
  // A plain import of msgpackr loads the addon, which proves that it is installed.
  await import("msgpackr");
  expect(nativeParts()).not.toEqual([]);
});
