// @module-tag slow

import { expect, test } from "vitest";

import type { Lab } from "../../../tools/labs/lab.js";
import { recordOf } from "../../../tools/labs/reports/recording.js";
import { explain, messageOf } from "../../../tools/labs/report.js";
import { runTest } from "../../../tools/labs/run.js";
import { subjectOf } from "../../../tools/labs/student/subject.js";
import { SUITES } from "../../../tools/labs/suites/index.js";
import { literalsOfType } from "../../harness/documents.js";
import { SEED, storedSeed } from "../../harness/runner/depth.js";
import { runSuite } from "../../harness/runner/runner.js";
import { firstFailure } from "./explained.js";
import { type Mistake, planted } from "./shard-solution/mistakes.js";
import * as solution from "./shard-solution/shardkv.js";

const titled = (start: string) => SUITES["5A"].tests.filter(({ title }) => title.startsWith(start));

test("a Raft violation in a sharded run is reported for its group, as the group was at that moment", async () => {
  const startShardGroup: typeof solution.startShardGroup = (options) => {
    const server = solution.startShardGroup(options);
    if (options.group !== "2") return server;
    // The first leader of group 2 claims a second term, in which it has no votes.
    let claims = 0;
    const getState = () => {
      const { term, isLeader } = server.raft.getState();
      return { term: isLeader && ++claims > 20 ? term + 1 : term, isLeader };
    };
    return { ...server, raft: { ...server.raft, applyCh: server.raft.applyCh, getState } };
  };
  let lab: Lab | undefined;
  const subject = subjectOf({ ...solution, startShardGroup }, "shardkv.ts", "5A");
  const options = { seed: SEED, time: "virtual", realLimitMs: 60_000, onLab: (its: Lab) => (lab = its) } as const;
  const error = await runTest(titled("a group joins")[0]!, subject, options).catch((thrown: unknown) => thrown);
  const journal = lab!.journal!;
  const report = explain(error, [], journal).join("\n");
  expect(messageOf(error)).toMatch(/^group 2: S\d leads term \d/);
  expect(report).toMatch(/S\d → S\d/);
  expect(report).not.toMatch(/is down|The owners of shard|c\d+ → S/);
  expect(journal.facts.filter(({ type }) => type === "crashed")).toEqual([]);
  expect(recordOf(journal, { title: "", seed: SEED, replay: "", text: "lost" }).outcome.ok).toBe(false);
});

test("a query that returns no configuration is told what to return", async () => {
  const makeShardCtrler = () => ({ initConfig: async () => {}, query: async () => '{"number":1}' });
  const subject = subjectOf({ ...solution, makeShardCtrler }, "shardkv.ts", "5A");
  expect((await firstFailure(titled("Init and Query"), subject))?.message).toMatch(/^query\(\) returned .*JSON\.parse/);
});

const student = subjectOf(solution, "shardkv.ts", "5A");

const suites = [SUITES["5A"], SUITES["5B"], SUITES["5C"]];

/** Runs one test with a planted mistake, and returns the report that a plain `kvraft lab` prints with its seed. */
async function reportOf(mistake: Mistake, title: string): Promise<string> {
  const labTest = suites.flatMap(({ tests }) => tests).find((each) => each.title.startsWith(title))!;
  planted.mistake = mistake;
  try {
    await runTest(labTest, student, { seed: storedSeed(1), time: "virtual", realLimitMs: 60_000 });
    return "passed";
  } catch (error) {
    return [messageOf(error), ...explain(error, [], null)].join("\n");
  } finally {
    planted.mistake = null;
  }
}

const DIES = "controller dies after each request";

const LATE = "late requests of old controllers";

/** For each mistake, a test that fails and a part of its report. */
const CAUGHT: Record<Mistake, [title: string, report: RegExp]> = {
  "a frozen shard still takes writes": [DIES, /^shard 0: get\(k2\) returned .* expected/],
  "an install at an equal number overwrites": [LATE, /late copy → group 2 {2}InstallShard {shard: 0, configNumber: 2/],
  "a late freeze is obeyed": [LATE, /late copy → group 1 {2}FreezeShard {shard: 0, configNumber: 2} {2}⇒ {err: "OK"/],
  "a shard is never deleted": ["delete", /^shard 0: its old owner seems to keep a copy/],
  "versions are left behind": ["a group joins", /^shard \d+: get\(k\d+\) returned .* version: 0/],
  "a snapshot lacks the shards' numbers": [LATE, /^shard 0: put\(k2\) at version 2 returned ErrVersion/],
  "a snapshot lacks which shards are frozen": [DIES, /^shard 0: get\(k2\) returned .* expected/],
  "a group that joins again serves its old shards": ["basic groups", /from configuration 4: group 1/],
  "the delete comes before the install": [DIES, /DeleteShard.*\n.*FreezeShard.*data: 0 items/],
  "the configuration is published before the moves": ["Join/leave while", /became the current configuration although/],
  "the next configuration is written without comparing versions": ["Concurrent ctrlers reliable", /^shard \d+: /],
  "a new controller does not finish the change": ["recover controller", /^initController\(\) did not finish the/],
  "a resent put reports ErrVersion": ["one concurrent clerk unreliable", /^shard \d+: .* so return ErrMaybe/],
  "the clerk keeps calling a group that has left": [
    "basic groups",
    /get\(k\d+\) on shard \d+ has been waiting since .*\n.*last requests:\n +group 1 {2}Get {2}⇒ no reply\n/,
  ],
};

// Without a planted mistake, the solution passes every test.
for (const suite of suites) runSuite(suite, student);

test("every mistake that can be planted has a test that must catch it", () => {
  expect(Object.keys(CAUGHT).sort()).toEqual(literalsOfType("test/tools/labs/shard-solution/mistakes.ts", "Mistake"));
});

test.each(Object.entries(CAUGHT))("the shard labs catch that %s", async (mistake, [title, expected]) => {
  const report = await reportOf(mistake as Mistake, title);
  expect(report).toMatch(expected);
  expect(report).toMatch(/The owners of shard \d+:\n +from configuration \d+: group \d+\n/);
});
