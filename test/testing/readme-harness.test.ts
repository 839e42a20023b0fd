// @module-tag slow
// The mutant `no-dedup-under-the-readme-harness` must fail this test. So it runs on the sources, and not on the build.
import { writeFileSync } from "node:fs";
import { join } from "node:path";

import { expect, onTestFinished, test, vi } from "vitest";

import { readText, ROOT } from "../harness/documents.js";
import { scratch } from "../harness/process/nodes.js";

test("the README's harness passes as printed", async () => {
  const [, program] = /## Write your own harness\s.*?```js\n(.*?)```/s.exec(readText("README.md"));
  const folder = scratch();
  const file = join(folder, "harness.ts");
  writeFileSync(file, program.replace('"kvraft/testing"', JSON.stringify(join(ROOT, "testing/index.ts"))));

  // A failing seed writes its page into the working directory.
  const before = process.cwd();
  process.chdir(folder);
  const log = vi.spyOn(console, "log").mockImplementation(() => {});
  onTestFinished(() => {
    process.chdir(before);
    log.mockRestore();
  });

  await import(file);
  expect(log.mock.calls).toEqual([["no write was lost or applied twice"]]);
});
