// Keeps the hand-outs in step with the tests that they describe.

import { describe, expect, test } from "vitest";

import { LIMIT_MS } from "../../../tools/labs/lab.js";
import { SNAPSHOT_INTERVAL } from "../../../tools/labs/raft-cluster.js";
import { passedLine } from "../../../tools/labs/run.js";
import { SHARD_COUNT_2023 } from "../../../tools/labs/shards/contract-2023.js";
import { SHARD_COUNT } from "../../../tools/labs/shards/contract.js";
import { GENEROUS_MS } from "../../../tools/labs/shards/waiting.js";
import { NEEDS } from "../../../tools/labs/student/subject.js";
import { LAB_SIZES } from "../../../tools/labs/subject.js";
import { SUITES } from "../../../tools/labs/suites/index.js";
import { bare, readText, tableOf } from "../../harness/documents.js";

const pageOf = (name: string): string => readText(`tools/labs/project/handouts/${name}.md`);
const figure = (number: number): string => number.toLocaleString("en-US");

describe.each(Object.values(SUITES))("the hand-out of $part", ({ part, tests }) => {
  const page = pageOf(part);

  test("has all sections, names its file, and is linked", () => {
    for (const text of ["## Contract", "## Limits", "## Order of work", "](tests.md", `\`${NEEDS[part].file}\``]) {
      expect(page).toContain(text);
    }
    for (const index of ["docs/learn/labs.md", "tools/labs/project/README.md"]) {
      expect(readText(index)).toContain(`handouts/${part}.md)`);
    }
  });

  test("gives limits for tests that exist", () => {
    const names = tableOf(page, "test").map(([name]) => bare(name!));
    expect(names.filter((name) => name !== "all" && !tests.some(({ title }) => title.includes(name)))).toEqual([]);
  });
});

test.each([
  ["tests", `after ${LIMIT_MS / 1000} s`],
  ["tests", passedLine({ seconds: 3, servers: 3, rpcs: 56, bytes: 5426, operations: 0 })],
  ["2D", `every ${SNAPSHOT_INTERVAL} entries, the saved state takes less than ${figure(LAB_SIZES.logBytes)} bytes`],
  ["3B", `at most ${figure(LAB_SIZES.logMargin * 1000)} bytes`],
  ["kv", `at most ${figure(LAB_SIZES.logMargin * 1000)} bytes`],
  ["4A", `${SHARD_COUNT_2023} shards`],
  ["4B", `${LAB_SIZES.logMargin} times`],
  ["4B", `within ${GENEROUS_MS / 1000} s`],
  ["5A", `${SHARD_COUNT} shards`],
  ["5C", `within ${GENEROUS_MS / 1000} s`],
])("%s.md says: %s", (page, text) => expect(pageOf(page)).toContain(text));

// These limits are not exported, so each row pairs a page's words with the code that enforces them.
test.each([
  ["2A", "a leader within 5 s", "raft-cluster", "got none in 5 s"],
  ["2A", "at most 2 in 6 s", "suites/directed-elections", "highestTerm() > before + 2"],
  ["2B", "within 2 s", "raft-cluster", "clock.now() + 2000"],
  ["2B", "within 10 s", "raft-cluster", "clock.now() + 10_000"],
  ["2B", "200,000 bytes", "suites/2b", "servers * sent + 50_000"],
  ["2B", "30 RPCs", "suites/2b", "electionRpcs > 30"],
  ["2B", "42 RPCs", "suites/2b", "MAX_AGREEMENT_RPCS = 42;"],
  ["2B", "60 RPCs", "suites/2b", "MAX_IDLE_RPCS = 60;"],
  ["kvsrv", "at most 1 byte each", "suites/kvsrv", "maxBytesPerClient = 1;"],
  ["lock", "within 10 s", "suites/lock", "STALL_MS = 10_000"],
  ["rsm", "within 10 s", "clusters/rsm-cluster", "SUBMIT_TIMEOUT_MS = 10_000"],
  ["rsm", "within 1 s", "suites/rsm", "submits, 1000,"],
  ["rsm", "within 11 s", "suites/rsm", "submits, 11_000,"],
  ["rsm", "2,000 bytes", "suites/rsm", "logMargin: 2"],
  ["kv", "33.3 ms", "suites/kv-generic", "limitMs = 100 / 3"],
  ["kv", "within 11 s", "suites/kv-directed", "unreliable ? 10_000 : 3000"],
  ["kv", "500 bytes", "suites/kv-directed", "maxSnapshotSize = 500;"],
  ["3A", "33.3 ms", "suites/kv-generic", "limitMs = 100 / 3"],
  ["3A", "within 4 s", "suites/kv-directed", "unreliable ? 10_000 : 3000"],
  ["3B", "500 bytes", "suites/kv-directed", "maxSnapshotSize = 500;"],
  ["4A", "at most 4 shards", "suites/4a", "limit = 4;"],
  ["4B", "1,000 calls", "suites/4b", "calls <= 1000,"],
  ["4B", "117,000 bytes", "suites/4b", "3 * (27 * 1000 + 2 * 3 * 1000 + 6000)"],
  ["5A", "10,000 bytes", "suites/5a", "maxRaftState = 10_000;"],
  ["5A", "read within 2 s", "suites/5a", "holdsWithin(lab, 2000,"],
  ["5A", "100 gets", "suites/5a", "gets >= 100,"],
  ["5B", "within 2 s", "suites/5b", "holdsWithin(lab, 2000,"],
])("%s.md says %s, as %s.ts does", (page, text, file, code) => {
  expect(pageOf(page)).toContain(text);
  expect(readText(`tools/labs/${file}.ts`)).toContain(code);
});
