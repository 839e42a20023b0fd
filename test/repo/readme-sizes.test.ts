// The README's sizes must stay within a tenth of the truth. Lines count as in `npm run lines`, but without git, which a
// source archive lacks.
import { readdirSync } from "node:fs";
import { join } from "node:path";

import { expect, test } from "vitest";

import { readText, ROOT, tableOf } from "../harness/documents.js";

const IS_SOURCE = /\.(ts|mjs|js|css|html)$/;
const IS_COMMENT_OR_BLANK = /^\s*($|\/\/|\/\*|\*|<!--)/;

const readme = readText("README.md");
const numberIn = (text: string): number => Number(text.replaceAll(",", ""));

function countLines(folder: string): number {
  const files = readdirSync(join(ROOT, folder), { recursive: true, encoding: "utf8" }).filter((file) =>
    IS_SOURCE.test(file),
  );
  const lines = files.flatMap((file) => readText(join(folder, file)).split("\n"));
  return lines.filter((line) => !IS_COMMENT_OR_BLANK.test(line)).length;
}

const rows = tableOf(readme, "folder").map(([name, , size]) => {
  const folder = name.replaceAll(/[*`]/g, "");
  return { folder, stated: numberIn(size), counted: countLines(folder) };
});

function expectWithinATenth(stated: number, counted: number): void {
  expect(Math.abs(stated - counted), `the README says ${stated}, but there are ${counted}`).toBeLessThan(counted / 10);
}

test.each(rows)("the size of $folder", ({ stated, counted }) => expectWithinATenth(stated, counted));

test("the sizes of the database, and of the simulator and the tools", () => {
  const [, database, others] = /`adapters\/`, has ([\d,]+) lines\. The simulator .* have ([\d,]+)\./.exec(readme);
  const end = rows.findIndex(({ folder }) => folder === "adapters/") + 1;
  const sumOf = (some) => some.reduce((sum, { counted }) => sum + counted, 0);

  expectWithinATenth(numberIn(database), sumOf(rows.slice(0, end)));
  expectWithinATenth(numberIn(others), sumOf(rows.slice(end)));
});
