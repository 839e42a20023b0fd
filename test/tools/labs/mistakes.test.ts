// @module-tag slow

import { describe, expect, test } from "vitest";

import { makeService } from "../../../tools/labs/index.js";
import { suite3A } from "../../../tools/labs/suites/3a.js";
import { firstFailure, RAFT_TESTS } from "./explained.js";
import { MISTAKES } from "./mistakes.js";
import { compile, CORRECT, edited, oneRpc, oneWay, renamed, studentOf } from "./student-variants.js";

// Each mistake runs only the test that catches it. whole-parts.test.ts runs the parts from their first test.

const titled = (words: string) => RAFT_TESTS.filter(({ title }) => title.includes(words));
const sourceOf = (name: string) => edited(MISTAKES.find((mistake) => mistake.name === name)!.edits);

describe.each([
  ["other names", (source: string) => compile(renamed(source))],
  ["one RPC with opaque messages", (source: string) => oneRpc(compile(source))],
  ["one-way messages", (source: string) => oneWay(compile(source))],
])("with %s, the directed tests still catch", (_, build) => {
  test.each([
    ["no votedFor check", "two candidates in one term", "has two leaders", "only if votedFor is null"],
    ["!votedFor takes server 0 for no vote", "two candidates in one term", "has two leaders", "`!votedFor`"],
    ["the vote not restored", "a voter restarts", "has two leaders", "Persist votedFor"],
    ["3 of 7 as a majority", "a bare majority", "votes", "A majority of"],
    ["the log always truncated", "out of order", "a committed entry is lost", "truncated its log"],
    ["matchIndex set from the current log", "after the log has grown", "no follower has received", "matchIndex"],
    ["up-to-date by length alone", "longer but older log", "lacks the committed entry", "compare the terms"],
  ])("%s", async (name, title, message, hint) => {
    expect(await firstFailure(titled(title), studentOf(build(sourceOf(name))))).toMatchObject({
      message: expect.stringContaining(message),
      hints: [expect.stringContaining(hint)],
    });
  });
});

test("the safety rules also hold for the Raft under a student's store", async () => {
  const make = compile(sourceOf("3 of 7 as a majority"));
  const never = () => new Promise<never>(() => {});
  const failure = await firstFailure(
    suite3A.tests.filter(({ title }) => title.startsWith("one client")),
    {
      ...studentOf(make),
      startKVServer(options) {
        const raft = make({ ...options, peers: options.servers });
        return { raft, service: makeService("KVServer", {}), kill: () => raft.kill() };
      },
      makeClerk: () => ({ get: never, put: never, append: never }),
    },
  );
  expect(failure?.message).toMatch(/leads term 1 with at most 2 of 5 votes/);
});

test.each(Object.entries(CORRECT))("a correct solution is not accused: %s", async (_, subject) => {
  const tests = [...titled("multiple elections"), ...titled("more persistence"), ...titled("extra: ")];
  expect(await firstFailure(tests, subject())).toBeNull();
});

test.each(MISTAKES)(
  "a usual mistake fails with one hint that names it: $name",
  async ({ test: title, hint, edits }) => {
    const failure = await firstFailure(titled(title), studentOf(compile(edited(edits))));
    expect(failure?.hints).toEqual([expect.stringContaining(hint)]);
  },
);
