// @module-tag slow

import { spawnSync } from "node:child_process";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";

import { expect, test } from "vitest";

import { ROOT } from "../harness/documents.js";
import { scratch } from "../harness/process/nodes.js";

const PAGE =
  "It [`send`](../raft/a.ts)s. See [`examples/minimal/b.ts`](../examples/minimal/b.ts), [c](../examples/c.ts)." +
  " Then it [waits](../raft/a.ts), in [`raft/`](../raft/README.md).";
const PACKED =
  "It `send`s (`raft/a.ts` in a clone). See `examples/minimal/b.ts`, [c](../examples/c.ts). Then it waits, in `raft/`.";

function project() {
  const cwd = scratch();
  const write = (path, text) => {
    mkdirSync(dirname(join(cwd, path)), { recursive: true });
    writeFileSync(join(cwd, path), text);
  };
  for (const path of ["README.md", "raft/README.md", "raft/a.ts", "examples/minimal/b.ts", "examples/c.ts"]) {
    write(path, "");
  }
  write("package.json", JSON.stringify({ files: ["docs", "examples", "!examples/minimal"] }));
  write("docs/page.md", PAGE);
  const pageAfter = (command, warning = command === "remove" ? /^Packing .*"npm run postpack"/ : /^$/) => {
    const { status, stderr } = spawnSync(process.execPath, [join(ROOT, "scripts/source-links.mjs"), command], { cwd });
    expect(String(stderr)).toMatch(warning);
    expect(status).toBe(0);
    return readFileSync(join(cwd, "docs/page.md"), "utf8");
  };
  return { write, pageAfter };
}

test("links to sources become text for packing, and return also after an interrupted packing", () => {
  const { pageAfter } = project();
  const pages = ["remove", "remove", "restore", "restore"].map((command) => pageAfter(command));
  expect(pages).toEqual([PACKED, PACKED, PAGE, PAGE]);
});

test("restoring the links never overwrites an edit, and names the page that it skips", () => {
  const { write, pageAfter } = project();
  pageAfter("remove");
  write("docs/page.md", "edited");
  expect(pageAfter("restore", /^docs\/page.md was edited/)).toBe("edited");
});
