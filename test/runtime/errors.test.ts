// @module-tag slow

// An application's bundler may minify the package, and include it twice. These tests walk the error classes of two such
// copies.
import { readdirSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";

import { rolldown } from "rolldown";
import { expect, test } from "vitest";

import { entryPoints } from "../../scripts/package-layout.mjs";
import { readText, ROOT } from "../harness/documents.js";
import { scratch } from "../harness/process/nodes.js";

type ErrorClass = new (...args: unknown[]) => Error;
type Classes = Record<string, ErrorClass>;

const BUNDLES = "dist/bundle/esm";
let copies: Promise<Classes[]> | undefined;

/** Returns the exported error classes of two minified copies. */
async function loadCopies(): Promise<Classes[]> {
  const folder = scratch();
  const input = join(folder, "entry.mjs");
  const paths = Object.keys(entryPoints()).map((name) => JSON.stringify(join(ROOT, BUNDLES, `${name}.js`)));
  writeFileSync(input, paths.map((path, i) => `export * as path${i} from ${path};\n`).join(""));
  const build = await rolldown({ input, platform: "node", logLevel: "silent" });
  const { output } = await build.generate({ format: "cjs", minify: true, codeSplitting: false });
  await build.close();
  return ["one.cjs", "other.cjs"].map((name) => {
    writeFileSync(join(folder, name), output[0].code);
    const modules = Object.values<Classes>(createRequire(import.meta.url)(join(folder, name)));
    const exported = modules.flatMap((module) => Object.entries(module));
    return Object.fromEntries(exported.filter(([, value]) => value?.prototype instanceof Error));
  });
}

const twoCopies = (): Promise<Classes[]> => (copies ??= loadCopies());

/** The constructors take different arguments, so this runs only the one of the base class. */
const instanceOf = (type: ErrorClass, { KvraftError }: Classes): Error =>
  Reflect.construct(KvraftError, ["CODE", "message"], type);

test("each error keeps its name, and matches the same classes in both copies", async () => {
  const [one, other] = await twoCopies();
  const names = Object.keys(one);
  expect(names.length).toBeGreaterThan(60);
  expect(one.TimeoutError.name).not.toBe("TimeoutError");
  for (const name of names) {
    const error = instanceOf(one[name], one);
    const ancestors = names.filter((each) => one[each].prototype.isPrototypeOf(error));
    expect(error.name).toBe(name);
    for (const copy of [one, other]) expect(names.filter((each) => error instanceof copy[each])).toEqual(ancestors);
  }
});

test("a user's subclass keeps its own name, and matches only its own instances", async () => {
  const [one, other] = await twoCopies();
  for (const name of Object.keys(one)) {
    const subclass = (): ErrorClass => class Mine extends one[name] {};
    const Mine = subclass();
    const mine = instanceOf(Mine, one);
    expect(mine.name).toBe("Mine");
    expect([Mine, one[name], other[name]].map((type) => mine instanceof type)).toEqual([true, true, true]);
    const strangers = [instanceOf(one[name], one), instanceOf(other[name], other), instanceOf(subclass(), one)];
    expect(strangers.filter((error) => error instanceof Mine)).toEqual([]);
  }
});

test("no other value passes for an error of the package", async () => {
  const [{ TimeoutError }] = await twoCopies();
  const namesake = Object.assign(new Error(), { name: "TimeoutError", code: "TIMEOUT" });
  const data = { constructor: { kvraftName: "TimeoutError" } };
  const values: unknown[] = [null, undefined, 1, "TimeoutError", Object.create(null), namesake, data, TimeoutError];
  expect(values.filter((value) => value instanceof TimeoutError)).toEqual([]);
});

test("no two error classes share a name, and those that are not exported have one too", () => {
  const code = readdirSync(join(ROOT, BUNDLES)).map((file) => readText(`${BUNDLES}/${file}`));
  const names = [...code.join("").matchAll(/static kvraftName = .(\w+)/g)].map(([, name]) => name);
  const classes = code
    .join("")
    .matchAll(/var (\w+) = class (?:\w+ )?extends (?!LabError)(?:\w+Error |errorWithCode\()/g);
  expect(names).toEqual(expect.arrayContaining(Array.from(classes, ([, name]) => name)));
  expect(names).toEqual([...new Set(names)]);
  expect(names).toEqual(expect.arrayContaining(["DirectoryLockedError", "RecalledError", "DisconnectedError"]));
});
