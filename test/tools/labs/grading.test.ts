import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";

import { expect, onTestFinished, test } from "vitest";

import * as formats from "../../../tools/cli/grade-formats.js";
import { pointsText } from "../../../tools/cli/lab-grade.js";
import type { Grade } from "../../../tools/labs/grading/grade.js";
import { findHandIns } from "../../../tools/labs/grading/hand-ins.js";
import { defaultPoints, pointsOf, sum } from "../../../tools/labs/grading/points.js";
import * as labs from "../../../tools/labs/index.js";
import { watchedLabs } from "../../../tools/labs/student/shipped.js";

test("the printed points file gives the default points", () => {
  expect(pointsOf(JSON.parse(pointsText(undefined)), "p.json")).toEqual(defaultPoints());
});

test("a part has a total, or the points of the tests that are to run", () => {
  const points = pointsOf({ "2b": 30, "2A": { "initial election (2A)": 0.5 } }, "p.json");
  expect([...points.keys()]).toEqual(["2A", "2B"]);
  expect([...points.get("2A")!]).toEqual([["initial election (2A)", 0.5]]);
  expect(sum(points.get("2B")!.values())).toBeCloseTo(30);
});

test.each([
  [{}, "names no part"],
  [{ "2E": 1 }, 'there is no part "2E"'],
  [{ "2A": 1, "2a": 2 }, "has the part 2A twice"],
  [{ "2A": -1 }, "p.json: 2A must be a number from 0"],
  [{ "2A": [] }, "a number, or an object"],
  [{ "2A": { "initial election (2A)": "5" } }, "without quotes"],
  [{ "2A": { "inital election (2A)": 5 } }, 'did you mean "initial election (2A)"?'],
])("the points file %j is refused", (content, message) => {
  expect(() => pointsOf(content, "p.json")).toThrow(message);
});

test("a folder is one hand-in if it holds a lab's file, and otherwise holds hand-ins", () => {
  const root = mkdtempSync(join(tmpdir(), "kvraft-class-"));
  onTestFinished(() => rmSync(root, { recursive: true }));
  const files = [
    "s10/raft.ts",
    "s9/src/raft.ts",
    "s9/docs/a.md",
    "s9.tar.gz",
    "late.zip",
    "roster.csv",
    ".git/x",
    "__MACOSX/x",
  ];
  for (const file of files) {
    mkdirSync(dirname(join(root, file)), { recursive: true });
    writeFileSync(join(root, file), "");
  }
  const strays: string[] = [];
  const namesIn = (folder: string) => findHandIns([folder], false, (path) => strays.push(path)).map(({ name }) => name);
  expect(namesIn(root)).toEqual(["late.zip", "s9", "s10"]);
  expect(namesIn(join(root, "s9"))).toEqual(["s9"]);
  expect(strays).toEqual([join(root, "roster.csv"), join(root, "s9.tar.gz")]);
});

test("each shipped solution of kvraft/labs reports its use", () => {
  const watched = watchedLabs(() => {});
  const factories = Object.keys(labs).filter((name) => /^(make|start)/.test(name) && name !== "makeService");
  expect(factories.filter((name) => watched[name] === Reflect.get(labs, name))).toEqual([]);
});

function gradeOf(name: string, status: "failed" | "skipped" | "not graded", message: string): Grade {
  const tests = [
    { title: "one", status: "passed", points: 2, maxPoints: 2 },
    { title: "two", status, message, points: 0, maxPoints: 3 },
  ] as const;
  const score = { points: 2, maxPoints: 5 };
  const parts = [{ part: "2A", ...score, shipped: [], tests }] as const;
  return { name, path: name, status: status === "not graded" ? status : "graded", ...score, parts };
}

const ODD = gradeOf('=SUM(1,"2")', "failed", "<b>&\u001b[2J\u202e\ud800\r\nx;@y");

test("CSV quotes, disarms formulas, and leaves points empty that are not final", () => {
  expect(formats.gradeCsv([gradeOf('=SUM(1,"2")', "failed", "a\nb;@c"), gradeOf("-b", "not graded", "slow")])).toBe(
    "hand-in,status,points,max points,note,2A,one,two\r\n" +
      `"'=SUM(1,""2"")",graded,2,5,"1 failed: a b;'@c",2,2,0\r\n` +
      "'-b,not graded,,5,1 not graded: slow,,2,\r\n",
  );
});

test("no format passes on a student's control characters", () => {
  const { gradeTable, gradeCsv, gradeJson, gradeJunit, gradescopeResults } = formats;
  const texts = [gradeTable([ODD]), gradeTable([ODD, ODD]), gradeCsv([ODD]), gradeJson([ODD]), gradeJunit([ODD])];
  for (const text of [...texts, formats.gradeHints([ODD]), gradescopeResults(ODD)]) {
    expect(text).not.toContain("\u001b");
    expect(text).not.toContain("\u202e");
  }
  expect(JSON.parse(gradeJson([ODD])).handIns).toEqual([ODD]);
  expect(gradeJunit([ODD])).toContain('<failure message="&#60;b&#62;&#38;\\u001b[2J\\u202e\ufffd');
});

test("Gradescope and GitHub Classroom get their own fields, and no points for a skipped test", () => {
  const grade = gradeOf("a", "skipped", "other names");
  expect(JSON.parse(formats.gradescopeResults(grade))).toMatchObject({
    score: 2,
    tests: [
      { name: "one", score: 2, max_score: 2, status: "passed" },
      { name: "two", score: 0, max_score: 3, status: "failed", output: "skipped: other names\n" },
    ],
  });
  expect(JSON.parse(atob(formats.classroomResult(grade).trim()))).toMatchObject({
    status: "fail",
    max_score: 5,
    tests: [
      { name: "one", status: "pass", score: 2 },
      { name: "two", status: "fail", score: 0 },
    ],
  });
});
