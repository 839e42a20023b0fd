// @module-tag slow
// Generated TypeScript must print the same under `cluster.run` as the output of tsc does on this Node.
import { execFileSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { dirname, join } from "node:path";

import * as fc from "fast-check";
import { expect, test } from "vitest";

import { SEED } from "../harness/runner/depth.js";
import { simulateStore } from "../harness/sim/simulate-store.js";
import { temporaryDirectory, writeProgram } from "./helpers.js";
import { classes, expressions, LIBRARY, namespaces } from "./typescript-programs.js";

const node = (...args: string[]): string => execFileSync(process.execPath, args, { encoding: "utf8" });

async function simulated(file: string): Promise<string> {
  let output = "";
  await simulateStore({ servers: 1, seeds: 1, shrink: false, pageDir: temporaryDirectory() }, async (cluster) => {
    const machine = cluster.run(file);
    await machine.exited();
    output = machine.output;
  });
  return output;
}

test.each([
  { target: "es2017", module: "commonjs" },
  { target: "es2021", module: "nodenext" },
  { target: "es2020", module: "commonjs", useDefineForClassFields: true },
  { target: "es2022", module: "commonjs", useDefineForClassFields: false },
  { target: "es2023", module: "nodenext" },
])("generated programs run as compiled with %j", async (compilerOptions) => {
  const sources = [classes, namespaces, expressions]
    .flatMap((kind) => fc.sample(kind, { seed: SEED, numRuns: 15, unbiased: true }))
    .map((source) => `import { log, Base, Singleton } from "./log.js"; ${source}`);
  const entry = writeProgram({
    "main.ts": `(async () => { for (let i = 0; i < ${sources.length}; i++) {
      await import("./p" + i + ".js"); await new Promise((done) => setImmediate(done)); console.log("END") } })();`,
    ...Object.fromEntries(sources.map((source, index) => [`p${index}.ts`, source])),
    ...LIBRARY,
    "package.json": JSON.stringify({ type: compilerOptions.module === "commonjs" ? "commonjs" : "module" }),
    "tsconfig.json": JSON.stringify({ compilerOptions: { ...compilerOptions, outDir: "out", lib: ["es5"] } }),
  });
  node("node_modules/typescript/bin/tsc", "-p", dirname(entry), "--noCheck");
  const wanted = node(join(dirname(entry), "out/main.js")).split("END");
  const actual = (await simulated(entry)).split("END");
  expect(wanted).toHaveLength(sources.length + 1);
  for (const [index, source] of sources.entries()) expect(actual[index], source).toBe(wanted[index]);
});

test("an alias keeps a value whose name its module does not spell", async () => {
  const entry = writeProgram({
    "main.ts": `import { getAll, extname } from "./aliases"; console.log(getAll, extname("a.b"));`,
    "aliases.ts": `import * as Made from "./made.cjs"; import * as Paths from "./paths";
      export import getAll = Made.getAll; export import extname = Paths.extname;`,
    "made.cjs": `exports["get" + "All"] = 1;`,
    "paths.ts": `export * from "node:path";`,
  });
  expect(await simulated(entry)).toBe("1 .b\n");
});

test.each(["LE", "BE"])("a tsconfig.json in UTF-16%s is followed, and fields keep their lines", async (order) => {
  const entry = writeProgram({
    "main.ts": `class Row { id?: number;
      at = new Error().stack.match(/main.ts:\\d+/)[0];
      constructor() {} } console.log(Object.entries(new Row()).join());`,
  });
  const bytes = Buffer.from(`\uFEFF{ "compilerOptions": { "target": "es2020" } }`, "utf16le");
  writeFileSync(join(dirname(entry), "tsconfig.json"), order === "BE" ? bytes.swap16() : bytes);
  expect(await simulated(entry)).toBe("at,main.ts:2\n");
});
