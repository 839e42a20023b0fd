import { fileURLToPath } from "node:url";

import { expect, test } from "vitest";

import { input, output } from "../../scripts/rolldown.config.js";

/** Returns the path of a file in this repository as Windows spells it. */
const at = (path: string): string => fileURLToPath(new URL(`../../${path}`, import.meta.url)).replaceAll("/", "\\");

test("the bundler's hooks recognize paths with backslashes", () => {
  const [shim] = input.plugins as Record<"resolveId", (...args: string[]) => unknown>[];
  expect(shim.resolveId(at("storage/node-disk.ts"))).toMatch(/shims.node-disk\.ts$/);
  expect(output.postFooter({ moduleIds: [at("node_modules/commander/index.js")] })).toContain("MIT");
});
