// The pages that lead a reader through the code must name what is there.
import { execSync } from "node:child_process";
import { posix } from "node:path";

import { describe, expect, test } from "vitest";

import { readText, ROOT } from "../harness/documents.js";

const TOUR = "docs/learn/tour.md";
const NAMES = "docs/learn/names.md";

const readLinked = (page: string, link: string): string => readText(posix.join(posix.dirname(page), link));

function declarationOf(name: string): RegExp {
  const topLevel = `^(export )?(abstract )?(function|class|interface|const|type) ${name}\\b`;
  const member = `^  (protected |get |async |readonly )?${name}(\\??: | = |(<.*>)?\\(.*\\): )`;
  return new RegExp(`${topLevel}|${member}`, "m");
}

test.each(["raft/README.md", "kvraft/README.md", "labrpc/README.md", TOUR])(
  "every file that %s links to exists",
  (page) => {
    for (const [, link] of readText(page).matchAll(/\]\(([^)#]+)/g)) expect(readLinked(page, link), link).not.toBe("");
  },
);

test.each(["raft/README.md", "kvraft/README.md"])(
  "every name in a table of %s is declared in the file beside it",
  (page) => {
    const text = readText(page);
    const rows = [...text.matchAll(/^\|[^|]+\|([^|]+)\| \[.+\]\((.+)\)/gm)];
    expect(rows).toHaveLength(text.match(/^\|.*`/gm)?.length ?? -1);
    for (const [, names, link] of rows) {
      for (const [, name] of names.matchAll(/`([^`]+)`/g)) {
        expect(declarationOf(name).test(readLinked(page, link)), `${name} in ${link}`).toBe(true);
      }
    }
  },
);

test.each([
  [TOUR, ["#applyLoop", "dedup", "RetryLoop"]],
  [NAMES, ["makeRaft", "runPaxos", "PaxosNode"]],
])("%s links each name to the file that declares it", (page, some) => {
  const links = [...readText(page).matchAll(/\[`([^`]+)`\]\(([^)]+)\)/g)];
  expect(links.map(([, name]) => name)).toEqual(expect.arrayContaining(some));
  for (const [, name, link] of links) {
    expect(declarationOf(name).test(readLinked(page, link)), `${name} in ${link}`).toBe(true);
  }
});

test("the README shows the labs' three uses right after the tests, and marks their folders as the core", () => {
  const readme = readText("README.md");
  const headings = readme.match(/(?<=^## ).*/gm);
  expect(headings.slice(0, 5)).toEqual([
    "Quick start",
    "Test",
    "Learn Raft",
    "Write your own harness",
    "Use it in Node",
  ]);

  const [, diagram] = /```text\n([^`]+)```/.exec(readme);
  expect(readme.match(/(?<=^\| \*\*`)\w+\//gm).toSorted()).toEqual(diagram.match(/^\w+\//gm).toSorted());
});

describe("the tour", () => {
  const text = readText(TOUR);

  const wayIn = (section) => [...section.matchAll(/^\d+\. .*?\]\(\.\.\/\.\.\/([^)]+)\)/gm)].map(([, file]) => file);
  const [way, wayOfGet] = text.split("### A Get").map(wayIn);

  test.each([
    ["an Append", way, ["kvraft/client/clerk.ts", "kvraft/store/writer.ts"]],
    ["a Get", wayOfGet, ["service/server/queries.ts", "service/server/read-barrier.ts", "consensus/read-calls.ts"]],
  ])("follows %s through files whose opening comments each name the next", (_, files, landmarks) => {
    expect(files).toEqual(expect.arrayContaining(landmarks));
    for (const [i, next] of files.slice(1).entries()) {
      const [opening] = /^(\/\/.*\n)*/.exec(readText(files[i]));
      expect(opening.match(/[\w-]+\.ts\b/g), files[i]).toContain(posix.basename(next));
    }
  });

  test("passes the parts of the README's diagram, each of which lies in the folder of its row", () => {
    const [, diagram, intro] = /```text\n([^`]+)```([^]+?)\n#/.exec(readText("README.md"));
    const parts = [...intro.matchAll(/\[([^\]]+)\]\(((?!examples|docs)(\w+\/)[^)]+)\)/g)];
    expect(parts.map(([, name]) => name)).toEqual(expect.arrayContaining(["retry loop", "driver", "dedup"]));
    for (const [, name, file, folder] of parts) {
      const row = diagram.split("\n").find((line) => line.startsWith(folder));
      expect(row, file).toContain(name);
      if (file.endsWith(".ts")) expect(way).toContain(file);
    }
  });

  test("quotes what its command prints, in order", { tags: "slow" }, () => {
    const [command] = /^npm run .+$/m.exec(text);
    let rest = execSync(command, { cwd: ROOT, encoding: "utf8", stdio: "pipe" });
    const quoted = [...text.matchAll(/^```text\n([^`]+)\n```/gm)].flatMap(([, block]) => block.split("\n"));
    expect(quoted).not.toEqual([]);
    for (const line of quoted) {
      expect(rest).toContain(line);
      rest = rest.slice(rest.indexOf(line) + line.length);
    }
  });
});
