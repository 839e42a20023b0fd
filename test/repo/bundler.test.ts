import { fileURLToPath } from "node:url";

import { rolldown } from "rolldown";
import { expect, test } from "vitest";

import { withVendorImports } from "../../scripts/package-layout.mjs";
import configurations, { input, output } from "../../scripts/rolldown.config.js";

/** Returns the path of a file in this repository as Windows spells it. */
const at = (path: string): string => fileURLToPath(new URL(`../../${path}`, import.meta.url)).replaceAll("/", "\\");

test("the bundler's hooks recognize paths with backslashes", () => {
  const [shim, eventLoop, buffer] = input.plugins as Record<
    "transform" | "resolveId",
    (...args: string[]) => unknown
  >[];
  expect(buffer.transform("export class Buffer {}", at("tools/inspector/page/shims/buffer.ts"))).toBeNull();
  expect(eventLoop.transform("", at("sim/scheduler.ts"))).toContain("setImmediate");
  expect(shim.resolveId(at("storage/node-disk.ts"))).toMatch(/shims.node-disk\.ts$/);
  const isExternal = configurations.cli.external as (id: string, importer: string) => boolean;
  expect(["./lab.js", "./store.js"].map((id) => isExternal(id, at("tools/cli/index.ts")))).toEqual([true, false]);
  expect(output.postFooter({ moduleIds: [at("node_modules/commander/index.js")] })).toContain("MIT");
});

test.each([
  ["p-retry", "without-clock"],
  ["prom-client", "prom-client-parts"],
  ["library", "builtins"],
  ["inspector", "shim-event-loop"],
  ["inspector", "shim-buffer"],
])("the build of %s fails if the rewrite %s matches nothing", async (bundle, name) => {
  const plugins = configurations[bundle].plugins.filter((plugin) => plugin.name === name);
  const build = await rolldown({ input: "is-network-error", plugins });
  await expect(build.generate()).rejects.toThrow(`the rewrite "${name}" matched nothing`);
  await build.close();
});

test("the build fails if it cannot point an import at the inlined copy", () => {
  expect(withVendorImports("a/b.ts", 'import retry from "p-retry";')).toBe('import retry from "../vendor/p-retry.js";');
  expect(() => withVendorImports("a/b.ts", 'await import("p-retry");')).toThrow("a/b.ts: import the inlined p-retry");
});
