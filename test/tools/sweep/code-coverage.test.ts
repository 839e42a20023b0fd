import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";

import { expect, test } from "vitest";

import { codeLines } from "../../../tools/cli/sweep/format.js";
import { CodeTally, gapsIn } from "../../../tools/sweep/runner/unreached.js";
import { scratch } from "../../harness/process/nodes.js";

/** 1 for each character that ran; those between the marks did not. */
function parse(marked: string): { ran: Uint8Array; source: string } {
  const pieces = marked.split(/[«»]/);
  const ran = pieces.flatMap((piece, i) => Array.from(piece, () => 1 - (i % 2)));
  return { ran: Uint8Array.from(ran), source: pieces.join("") };
}

test("functions and branches that never ran are named by their line and their text", () => {
  const { ran, source } = parse(
    ["function a() {", "  if (x) «{", "    return 1;", "  }»", "  return 2;«", "}»", "«function b() {}»", ""].join(
      "\n",
    ),
  );
  const gaps = gapsIn(ran, source);
  expect(gaps).toEqual([
    { line: 3, text: "return 1;" },
    { line: 7, text: "function b() {}" },
  ]);
  const lines = codeLines(gaps.map((gap) => ({ file: "raft/raft.js", ...gap })));
  expect(lines.join("\n")).toMatch(/\(2\)\n {2}raft\/raft.js:3 +return 1;/);
  expect(codeLines(null).join("")).toContain("two workers");
});

test("a gap in a bundled module is named by the module, and by its line in the chunk", () => {
  const lines = ["// dist/raft/log.js", "a();", "// dist/raft/raft.js", "b();", "«function c() {}»", ""];
  const { ran, source } = parse(lines.join("\n"));
  const path = join(scratch(), "engine.js");
  writeFileSync(path, source);
  const chunk = pathToFileURL(path).href;
  const tally = new CodeTally("raft");
  tally.add({ [chunk]: ran });
  expect(tally.unreached).toEqual([{ file: "raft/raft.js", chunk, line: 5, text: "function c() {}" }]);
  expect(codeLines(tally.unreached).at(-1)).toMatch(/^ {2}raft\/raft.js: .*engine.js:5 function c/);
});
