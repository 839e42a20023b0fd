// @module-tag slow

import { execFile } from "node:child_process";
import { readFileSync } from "node:fs";
import { promisify } from "node:util";

import { expect, test } from "vitest";

import { ROOT } from "../harness/documents.js";

const DOCUMENT = new URL("../../docs/learn/paxos-and-raft.md", import.meta.url);

/** Cells without the padding that a formatter adds. */
const cells = (table: string): string[][] =>
  table
    .trim()
    .split("\n")
    .filter((line) => !/^[|\s-]+$/.test(line))
    .map((line) => line.split("|").map((cell) => cell.trim()));

test("the table of both engines is what the simulator measures", async () => {
  const document = readFileSync(DOCUMENT, "utf8");
  const printed = /<!-- engines -->(.*)<!-- \/engines -->/s.exec(document)?.[1] ?? "";
  const node = (...args: string[]) => promisify(execFile)(process.execPath, args, { cwd: ROOT });
  await node("scripts/build.mjs", "build", "bench/engines.ts");
  const { stdout } = await node("build/bench/engines.js");
  expect(cells(printed)).toEqual(cells(stdout));
});
