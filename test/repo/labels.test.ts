import { expect, test } from "vitest";

import { SUITES } from "../../tools/labs/suites/index.js";
import { bare, readText, ROOT, tableOf } from "../harness/documents.js";
import { filesOfLabel, LABELS } from "./labels.js";
import { readFiles } from "./tidy/tree.js";

const SELECTED = /vitest run -t (\w+)/;

test("the table of docs/labs.md has each lab suite once", () => {
  const labels = tableOf(readText("docs/labs.md"), "label").map(([label]) => bare(label as string));
  expect(labels.toSorted()).toEqual(Object.keys(SUITES).toSorted());
});

test("the tables of docs/labs.md and docs/testing.md name these labels and no others", () => {
  const rows = tableOf(readText("docs/testing.md"), "command").filter(([command]) => SELECTED.test(command as string));
  const labels = rows.map(([command]) => (SELECTED.exec(command as string) as RegExpExecArray)[1] as string);
  const parts = Object.values(SUITES).flatMap(({ part, tests }) => (tests.length > 0 ? [part] : []));
  expect([...new Set([...parts, ...labels])].toSorted()).toEqual(Object.keys(LABELS).toSorted());
});

/** Labels such as "lock" are also ordinary words. They count only in the parentheses that end a lab test's title. */
const hasLabel = (title: string, label: string): boolean =>
  title.includes(label in SUITES && /^[a-z]/.test(label) ? `(${label})` : label);

test("every test whose name has a label is in the files of that label", () => {
  const titles = /\b(?:describe|test)\b[^\n"'`]*\(\s*["'`]([^"'`\n]+)/g;
  // The harness adds the word Paxos to the names of the lab suites, and the label selects only those.
  const labels = Object.keys(LABELS).filter((label) => label !== "Paxos");
  const found = new Map(labels.map((label) => [label, 0]));
  const note = (path: string, title: string): void => {
    for (const label of labels.filter((each) => hasLabel(title, each))) {
      found.set(label, (found.get(label) as number) + 1);
      const files = LABELS[label] as readonly string[];
      expect(files, `${path} has the test "${title}": name the file in test/repo/labels.ts`).toContain(path);
    }
  };
  for (const [path, text] of Object.entries(readFiles(ROOT))) {
    if (!path.endsWith(".test.ts") || path === "test/repo/labels.test.ts") continue;
    for (const [, title = ""] of text.matchAll(titles)) note(path, title);
    const suite = Object.values(SUITES).find(({ part }) => new RegExp(`runSuite\\(suite${part}\\b`, "i").test(text));
    for (const { title } of suite?.tests ?? []) note(path, title);
  }
  expect([...found.values()].every((count) => count > 0)).toBe(true);
});

test("files are selected only for an exact label without file arguments", () => {
  expect(filesOfLabel(["run", "-t", "2A"])).toEqual(["test/2a.test.ts"]);
  expect(filesOfLabel(["run", "--testNamePattern", "2A", "--reporter=verbose"])).toEqual(["test/2a.test.ts"]);
  // As a pattern, "kv" also matches the titles of kvsrv. Only the choice of files keeps the two apart.
  expect(filesOfLabel(["run", "-t", "kv"])).toEqual(["test/kv.test.ts"]);
  for (const args of [["run"], ["run", "-t", "2"], ["run", "-t", "2A|2B"], ["run", "test/2b.test.ts", "-t", "2A"]]) {
    expect(filesOfLabel(args), args.join(" ")).toBeUndefined();
  }
});
