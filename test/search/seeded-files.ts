import { readdirSync, readFileSync } from "node:fs";
import { posix } from "node:path";

const READS_THE_SEED = "test/harness/runner/depth.ts";

/** Lists the test files that TEST_SEED can reach: those that import its module, directly or through others. */
export function seededFiles(): string[] {
  const files = readdirSync("test", { recursive: true, encoding: "utf8" })
    .filter((file) => file.endsWith(".ts"))
    .map((file) => `test/${file.replaceAll("\\", "/")}`);
  const imports = files.map((file) => ({ file, imported: importsOf(file) }));
  const reached = new Set([READS_THE_SEED]);
  for (const module of reached) {
    for (const { file, imported } of imports) if (imported.includes(module)) reached.add(file);
  }
  return [...reached].filter((file) => file.endsWith(".test.ts")).toSorted();
}

function importsOf(file: string): string[] {
  const matches = readFileSync(file, "utf8").matchAll(/from "(\.\.?\/[^"]+)\.js"/g);
  return [...matches].map(([, path]) => posix.join(posix.dirname(file), `${path}.ts`));
}
