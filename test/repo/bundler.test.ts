import { fileURLToPath } from "node:url";

import { expect, test } from "vitest";

import configurations, { input, output } from "../../scripts/rolldown.config.js";

/** Returns the path of a file in this repository as Windows spells it. */
const at = (path: string): string => fileURLToPath(new URL(`../../${path}`, import.meta.url)).replaceAll("/", "\\");

test("the bundler's hooks recognize paths with backslashes", () => {
  const shim = input.plugins[0] as Record<"transform" | "resolveId", (...args: string[]) => unknown>;
  expect(shim.transform("export class Buffer {}", at("tools/inspector/page/shims/buffer.ts"))).toBeNull();
  expect(shim.transform("", at("sim/simulate.ts"))).toContain("setImmediate");
  expect(shim.resolveId(at("storage/node-disk.ts"))).toMatch(/shims.node-disk\.ts$/);
  const isExternal = configurations.cli.external as (id: string, importer: string) => boolean;
  expect(["./lab.js", "./store.js"].map((id) => isExternal(id, at("tools/cli/index.ts")))).toEqual([true, false]);
  expect(output.postFooter({ moduleIds: [at("node_modules/commander/index.js")] })).toContain("MIT");
});
