// @module-tag slow

import { compileFunction } from "node:vm";

import { transformSync } from "rolldown/utils";
import { expect, test } from "vitest";

import * as labs from "../../../tools/labs/index.js";
import { subjectOf } from "../../../tools/labs/student/subject.js";
import { SUITES } from "../../../tools/labs/suites/index.js";
import { readText } from "../../harness/documents.js";
import { firstFailure } from "./explained.js";
import { edited, type Edit } from "./solutions-2025.js";
import { makeRaft } from "../../../examples/minimal/raft.js";
import { seedsOf } from "../../harness/runner/depth.js";

const RULES = [...SUITES["3A"].tests, ...SUITES["3B"].tests].filter(({ title }) => title.startsWith("rule: "));
const NUMBER_ALONE: Edit = ["clientId !== op.clientId || requestId !== op.requestId", "requestId !== op.requestId"];

function storeWith(...edits: Edit[]) {
  const source = edited(readText("examples/minimal/kv.ts"), edits);
  const { code } = transformSync("kv.ts", source.replaceAll(/^import .*/gm, "").replaceAll(/^export /gm, ""));
  const imports = { ...labs, makeRaft };
  const load = compileFunction(`${code}\nreturn { startKVServer, makeClerk };`, Object.keys(imports));
  return subjectOf(load(...Object.values(imports)), "kv.ts", "3A");
}

test.each(seedsOf(3))("a correct store passes the rule tests of 3A and 3B with seed %i", async (seed) => {
  expect(await firstFailure(RULES, storeWith(), seed)).toBeNull();
});

test.each<[string, string, Edit]>([
  ["gives all clerks one id", "two clerks", ["runtime.random.int(1, 2 ** 48)", "1"]],
  ["applies duplicates", "a resent append", [" && op.requestId > (this.lastRequestId.get(op.clientId) ?? 0)", ""]],
  [
    "numbers each attempt",
    "a resent append",
    ['"KVServer.Submit", args', '"KVServer.Submit", { ...args, requestId: ++requestId }'],
  ],
  [
    "remembers requests on the leader alone",
    "a new leader",
    ["this.lastRequestId.set(", "if (this.waiting.has(index)) this.lastRequestId.set("],
  ],
  ["skips only the latest request", "a late copy", ["op.requestId > (", "op.requestId !== ("]],
  [
    "confirms any entry at the index",
    "a deposed leader",
    ["clientId !== op.clientId || requestId !== op.requestId", "false"],
  ],
  ["compares only the request's number", "another clerk's entry", NUMBER_ALONE],
  ["ignores its stored snapshot", "a restarted server begins", ["this.restore(persister.readSnapshot());", ""]],
  ["leaves the requests out of snapshots", "a snapshot knows", ["[...this.lastRequestId]", "[]"]],
])("a store that %s first fails the rule: %s", async (_, rule, edit) => {
  expect((await firstFailure(RULES, storeWith(edit)))?.test).toContain(`rule: ${rule}`);
});

const OTHER_CLERK = RULES.filter(({ title }) => title.includes("another clerk's entry"));

test.each([100, 500, 60_000].flatMap((timeoutMs) => seedsOf(3).map((seed) => [timeoutMs, seed] as const)))(
  "a handler that waits %i ms must compare the clerk's id too, with seed %i",
  async (timeoutMs, seed) => {
    const timeout: Edit = ["COMMIT_TIMEOUT_MS = 500", `COMMIT_TIMEOUT_MS = ${timeoutMs}`];
    expect(await firstFailure(OTHER_CLERK, storeWith(timeout), seed)).toBeNull();
    expect(await firstFailure(OTHER_CLERK, storeWith(timeout, NUMBER_ALONE), seed)).toMatchObject({
      message: expect.stringContaining("another clerk's entry took its index"),
      hints: [expect.stringContaining("Compare the clerk's id")],
    });
  },
);
