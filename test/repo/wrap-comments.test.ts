// @module-tag slow

import { spawnSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";

const words = (count) => "word ".repeat(count).trim();

test("the lint reports a long comment, and the formatter wraps it without touching code", () => {
  const folder = mkdtempSync(join(tmpdir(), "kvraft-comments-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const path = join(folder, "a.ts");
  const code = `const text = \`\n// ${words(30)}\n\`;\n`;
  writeFileSync(path, `// - ${words(30)}\n// - next\n/** ${words(23)} */\n${code}`);
  const run = (...flags) =>
    spawnSync(process.execPath, ["scripts/wrap-comments.mjs", ...flags, path], { encoding: "utf8" });

  expect(run("--check")).toMatchObject({ status: 1, stderr: expect.stringContaining("a.ts:3: this comment exceeds") });
  run();
  const item = `// - ${words(23)}\n//   ${words(7)}\n// - next\n`;
  expect(readFileSync(path, "utf8")).toBe(`${item}/**\n * ${words(23)}\n */\n${code}`);
  expect(run("--check").status).toBe(0);
});
