import { expect, test } from "vitest";

import { conditionsOf, entryPoints, INLINED } from "../../scripts/package-layout.mjs";
import { readText } from "../harness/documents.js";

const manifest = JSON.parse(readText("package.json"));

test.each(Object.entries(entryPoints()))("the import path %s has every condition, in order", (name, module) => {
  const entry = manifest.exports[name === "index" ? "." : `./${name}`];
  expect(Object.entries(entry)).toEqual(Object.entries(conditionsOf(name, module)));
});

test.each(INLINED)("%s is inlined, so users do not install it", (specifier) => {
  const [name] = specifier.split("/");
  expect([name in manifest.dependencies, name in manifest.devDependencies]).toEqual([false, true]);
});
