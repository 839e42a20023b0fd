import { expect, test } from "vitest";

import type { Lab } from "../../../tools/labs/lab.js";
import { recordOf } from "../../../tools/labs/recording.js";
import { explain, messageOf } from "../../../tools/labs/report.js";
import { runTest } from "../../../tools/labs/run.js";
import { subjectOf } from "../../../tools/labs/student/subject.js";
import { SUITES } from "../../../tools/labs/suites/index.js";
import { firstFailure } from "./explained.js";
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
  const options = { seed: 1, time: "virtual", realLimitMs: 60_000, onLab: (its: Lab) => (lab = its) } as const;
  const error = await runTest(titled("a group joins")[0]!, subject, options).catch((thrown: unknown) => thrown);
  const journal = lab!.journal!;
  const report = explain(error, [], journal).join("\n");
  expect(messageOf(error)).toMatch(/^group 2: S\d leads term \d/);
  expect(report).toMatch(/S\d → S\d/);
  expect(report).not.toMatch(/is down|The owners of shard|c\d+ → S/);
  expect(journal.facts.filter(({ type }) => type === "crashed")).toEqual([]);
  expect(recordOf(journal, { title: "", seed: 1, replay: "", text: "lost" }).outcome.ok).toBe(false);
});

test("a query that returns no configuration is told what to return", async () => {
  const makeShardCtrler = () => ({ initConfig: async () => {}, query: async () => '{"number":1}' });
  const subject = subjectOf({ ...solution, makeShardCtrler }, "shardkv.ts", "5A");
  expect((await firstFailure(titled("Init and Query"), subject))?.message).toMatch(/^query\(\) returned .*JSON\.parse/);
});
