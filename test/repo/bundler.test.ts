import { fileURLToPath } from "node:url";

import { rolldown } from "rolldown";
import { expect, test } from "vitest";

import configurations, { input, output } from "../../scripts/rolldown.config.js";

/** Returns the path of a file in this repository as Windows spells it. */
const at = (path: string): string => fileURLToPath(new URL(`../../${path}`, import.meta.url)).replaceAll("/", "\\");

test("the bundler's hooks recognize paths with backslashes", () => {
  const [shim] = input.plugins as Record<"resolveId", (...args: string[]) => unknown>[];
  expect(shim.resolveId(at("storage/node-disk.ts"))).toMatch(/shims.node-disk\.ts$/);
  const withoutClock = configurations.esm.plugins.find(({ name }) => name === "without-clock");
  expect(withoutClock.transform("performance.now()", at("node_modules/p-retry/index.js"))).toBe("0");
  expect(output.postFooter({ moduleIds: [at("node_modules/commander/index.js")] })).toContain("MIT");
});

test.each(["without-clock", "builtins"])("the build fails if the rewrite %s matches nothing", async (name) => {
  const plugins = configurations.esm.plugins.filter((plugin) => plugin.name === name);
  const build = await rolldown({ input: "is-network-error", plugins });
  await expect(build.generate()).rejects.toThrow(`the rewrite "${name}" matched nothing`);
  await build.close();
});
