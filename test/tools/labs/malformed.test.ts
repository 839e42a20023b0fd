import { writeFileSync } from "node:fs";
import { join } from "node:path";

import { describe, expect, test } from "vitest";

import { runTest } from "../../../tools/labs/run.js";
import { watchingResults } from "../../../tools/labs/student/malformed.js";
import { subjectOf } from "../../../tools/labs/student/subject.js";
import { RAFT } from "../../../tools/labs/subjects.js";
import { SUITES } from "../../../tools/labs/suites/index.js";
import { readText } from "../../harness/documents.js";
import { scratch } from "../../harness/process/nodes.js";
import { SEED } from "../../harness/runner/depth.js";
import { labIn } from "./project-folder.js";

/** Returns what the tester gets if the function `name` returns `result`, and the list of malformed values. */
function watched(name, result, options = {}) {
  const messages = [];
  const exports = watchingResults({ [name]: () => result }, (message) => messages.push(message));
  return { made: exports[name](options), messages };
}

test.each([
  ["makeRaft", "getState", { term: NaN, isLeader: false }, "{ term: NaN, isLeader: false }"],
  ["makeRaft", "start", { index: "1", term: 1, isLeader: true }, "{ index: '1', term: 1, isLeader: true }"],
  ["makeClerk", "get", Promise.resolve(undefined), "undefined"],
  ["makeKVSrvClerk", "get", Promise.resolve(["a", 1, "OK"]), "[ 'a', 1, 'OK' ]"],
  ["makeKVRsmClerk", "put", Promise.resolve({ err: "OK" }), "{ err: 'OK' }"],
  ["makeRsm", "submit", Promise.resolve({ Err: "OK" }), "{ Err: 'OK' }"],
  ["makeShardCtrler", "query", Promise.resolve(null), "null"],
  ["startKVSrv", "snapshot", "{}", "'{}'"],
])("%s: a malformed result of %s() is named, and reaches the tester unchanged", async (name, method, result, shown) => {
  const { made, messages } = watched(name, { [method]: () => result });
  expect(made[method]()).toBe(result);
  await result;
  expect(messages).toEqual([expect.stringContaining(`${method}() returned ${shown}; expected `)]);
});

test("a missing method is named only once the tester uses it, also in the Raft of a service", () => {
  const { made, messages } = watched("startKVServer", { raft: {} }, { me: 2 });
  expect(made.raft).toBe(made.raft);
  expect(messages).toEqual([]);
  expect(made.raft.getState).toBeUndefined();
  expect(messages).toEqual(["raft of S2 is an object without the method getState()"]);
});

test("frozen objects and private fields work, and a follower's start() needs no index", () => {
  class Raft {
    #term = 3;
    start = () => ({ isLeader: false });
    getState() {
      return { term: this.#term, isLeader: false };
    }
  }
  const { made, messages } = watched("makeRaft", Object.freeze(new Raft()));
  expect([made.getState().term, made.start().isLeader, messages]).toEqual([3, false, []]);
});

test("the student's code gets its own objects back", () => {
  const controller = {};
  const own = { makeShardCtrler: () => controller, makeShardKVClerk: (given) => ({ isOwn: given === controller }) };
  const exports = watchingResults(own, () => {});
  expect(exports.makeShardKVClerk(exports.makeShardCtrler()).isOwn).toBe(true);
});

test.each(["2B", "3A", "4A", "4B", "kvsrv", "lock", "rsm", "kv", "5A"])(
  "the shipped solution of %s passes through the proxies, and returns nothing malformed",
  { tags: "slow" },
  async (part) => {
    const messages = [];
    const shipped = { ...RAFT, ...RAFT.solutions, makeRaft: RAFT.make };
    const exports = watchingResults(shipped, (message) => messages.push(message));
    const first = SUITES[part].tests.find(({ isRule }) => !isRule);
    await runTest(first, subjectOf(exports, "shipped.ts", part), { seed: SEED, time: "virtual", onLab() {} });
    expect(messages).toEqual([]);
  },
);

describe("kvraft lab", { tags: "slow" }, () => {
  const STATE = /getState\(\)[^]*?return (\{.*\});/;
  const withState = (value) => (source) => source.replace(STATE, (all, state) => all.replace(state, value));

  function labOf(title, edit) {
    const folder = scratch();
    const correct = readText("examples/minimal/raft.ts");
    expect(edit(correct)).not.toBe(correct);
    writeFileSync(join(folder, "raft.ts"), edit(correct));
    return labIn(folder, [title]);
  }

  test.each([
    [
      "initial election",
      "getState() of S0 returned { term: undefined",
      withState("{ term: this.Term, isLeader: false }"),
    ],
    ["initial election", "getState() of S0 returned [ 0, false ]", withState("[this.currentTerm, false]")],
    ["initial election", "getState() of S0 returned undefined", withState("undefined")],
    ["2A", "returned a Promise; expected { term", (source) => source.replace(/^ {2}getState/m, "async $&")],
    [
      "initial election",
      "makeRaft() of S0 returned a Promise",
      (source) => source.replace("function makeRaft", "async $&"),
    ],
    [
      "basic agreement",
      "delivered { type: 'command', commandIndex: 1",
      (source) => source.replace("index: this.lastApplied", "commandIndex: this.lastApplied"),
    ],
  ])("%s: the failure begins with the value: %s", (title, message, edit) => {
    const { status, output } = labOf(title, edit);
    expect(/FAILED: .*/.exec(output)[0]).toContain(message);
    expect(output).toContain("npm run check");
    expect(output).not.toMatch(/restarted in|Persist|TypeError|Cannot read/);
    expect(status).toBe(1);
  });

  test("a malformed value alone fails no test", () => {
    const { status, output } = labOf(
      "initial election",
      withState('{ term: this.currentTerm, isLeader: Number(this.role === "leader") }'),
    );
    expect(output).not.toContain("expected");
    expect(status).toBe(0);
  });
});
