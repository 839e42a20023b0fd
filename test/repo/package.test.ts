import { expect, test } from "vitest";

import { SBOM_FILE, sbomOf } from "../../scripts/notices.mjs";
import { entryPoints, INLINED, INLINED_IN_COMMONJS } from "../../scripts/package-layout.mjs";
import { readText } from "../harness/documents.js";

const manifest = JSON.parse(readText("package.json"));

/**
 * Returns the entry of `exports` for an import path. Node (`module-sync`) and bundlers (`module`) take the ES module
 * for `require` too, so that a program has one copy of each class. Only a loader that cannot do that, such as Jest's,
 * takes CommonJS.
 */
function conditionsOf(name, module) {
  const esm = `./dist/bundle/esm/${name}.js`;
  return {
    types: { require: `./dist/bundle/cjs/${name}.d.cts`, default: module.replace(/\.js$/, ".d.ts") },
    "module-sync": esm,
    module: esm,
    import: esm,
    require: `./dist/bundle/cjs/${name}.cjs`,
    default: esm,
  };
}

test.each(Object.entries(entryPoints()))("the import path %s has every condition, in order", (name, module) => {
  const entry = manifest.exports[name === "index" ? "." : `./${name}`];
  expect(Object.entries(entry)).toEqual(Object.entries(conditionsOf(name, module)));
});

test.each(INLINED)("%s is inlined, so users do not install it", (name) => {
  expect([name in manifest.dependencies, name in manifest.devDependencies]).toEqual([false, true]);
});

test.each(INLINED_IN_COMMONJS)("%s is a dependency, and has no CommonJS build of its own", (name) => {
  const { type, exports } = JSON.parse(readText(`node_modules/${name}/package.json`));
  expect([name in manifest.dependencies, type, exports?.require]).toEqual([true, "module", undefined]);
});

test("the package ships notices with the locked version and licence of each inlined library and its dependencies", () => {
  const { packages } = JSON.parse(readText("package-lock.json"));
  const listed = [...readText("THIRD-PARTY-NOTICES.md").matchAll(/^- (\S+)@(\S+) \((.+)\)$/gm)];
  for (const [, name, version, license] of listed) {
    expect(packages[`node_modules/${name}`], name).toMatchObject({ version, license });
  }
  expect(listed.map(([, name]) => name)).toEqual(expect.arrayContaining([...INLINED, ...INLINED_IN_COMMONJS]));
  expect(manifest.files).toContain("THIRD-PARTY-NOTICES.md");
});

test("the package ships a CycloneDX file with each inlined or installed library once, and no date, serial or host", () => {
  const text = sbomOf([...INLINED, ...INLINED_IN_COMMONJS].map((name) => `./node_modules/${name}/index.js`));
  const names = JSON.parse(text).components.map(({ name }) => name);
  expect(names).toHaveLength(new Set(names).size);
  expect(names).toEqual(expect.arrayContaining([...INLINED, ...Object.keys(manifest.dependencies), "long"]));
  expect(names).not.toContain("vitest");
  expect(text).not.toMatch(/timestamp|serialNumber|https?:/);
  expect(manifest.files).toContain(SBOM_FILE);
});
