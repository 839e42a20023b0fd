import { readFileSync } from "node:fs";

import { expect, test } from "vitest";

const readme = new URL("../../raft/README.md", import.meta.url);
const text = readFileSync(readme, "utf8");
const read = (link: string): string => readFileSync(new URL(link, readme), "utf8");

test("every file that raft/README.md links to exists", () => {
  for (const [, link = ""] of text.matchAll(/\]\(([^)]+)\)/g)) expect(read(link), link).not.toBe("");
});

test("every name in a table of raft/README.md is declared in the file beside it", () => {
  const rows = [...text.matchAll(/^\|[^|]+\|([^|]+)\| \[.+\]\((.+)\)/gm)];
  expect(rows).toHaveLength(text.match(/^\|.*`/gm)?.length ?? -1);
  for (const [, names = "", link = ""] of rows) {
    for (const [, name] of names.matchAll(/`([^`]+)`/g)) {
      const topLevel = `^(export )?(function|class|interface|const) ${name}\\b`;
      const member = `^  (protected |get )?${name}(: | = |\\(.*\\): )`;
      expect(read(link), `${name} in ${link}`).toMatch(new RegExp(`${topLevel}|${member}`, "m"));
    }
  }
});
