// @module-tag slow
// A framework's build deletes its output, so a store must not lie there unnoticed.

import { execFileSync } from "node:child_process";
import { mkdirSync, realpathSync } from "node:fs";
import { join } from "node:path";

import { expect, test, vi } from "vitest";

import { openStore } from "../../../server/index.js";
import { readText } from "../../harness/documents.js";
import { scratch } from "../../harness/process/nodes.js";

async function warningsOf(options): Promise<string[]> {
  using warn = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
  for (let start = 0; start < 2; start++) await (await openStore(options)).close();
  return warn.mock.calls.map(([message]) => String(message));
}

test.each([
  [".next/standalone/data", false],
  [".output/data", true],
])("a store in %s warns once", async (path, shared) => {
  const warnings = await warningsOf({ dataDir: join(scratch(), path), shared });
  expect(warnings).toEqual([expect.stringContaining(`lies in ${path.split("/")[0]}, which the next build deletes`)]);
});

test("a store beside the output does not warn", async () => {
  expect(await warningsOf({ dataDir: join(scratch(), ".next", "..", "my.next") })).toEqual([]);
});

test.each(["docs/use/node.md", "examples/next/lib/store.js"])(
  "the recipe of %s opens one directory from both of a project's folders",
  (file) => {
    const [recipe] = /^\/\/ A standalone server[^]*?^}$/m.exec(readText(file))!;
    const program = `const openStore = async ({ dataDir }) => console.log(dataDir);\n${recipe}\ngetStore();`;
    const project = realpathSync(scratch());
    const standalone = join(project, ".next", "standalone");
    mkdirSync(standalone, { recursive: true });
    for (const cwd of [project, standalone]) {
      const printed = execFileSync(process.execPath, ["--input-type=module", "-e", program], { cwd, encoding: "utf8" });
      expect(printed).toBe(`${project}/data\n`);
    }
  },
);
