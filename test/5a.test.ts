// The tests' bodies are in tools/labs/suites/5a.ts, because `kvraft lab` also runs them on a student's code.

import { expect, test } from "vitest";

import { firstConfig, joinGroups, leaveGroups, shardOf } from "../shards/index.js";
import { KEYS } from "../tools/labs/shards/cluster-2025.js";
import { checkConfig, checkServers } from "../tools/labs/shards/config-checks.js";
import { SHARD_COUNT, shardOfKey } from "../tools/labs/shards/contract.js";
import { groupNamed } from "../tools/labs/shards/groups.js";
import { suite5A } from "../tools/labs/suites/5a.js";
import { runLongSuite } from "./harness/runner/runner.js";

runLongSuite(suite5A);

// The course's test of the given code. It is not in the suite, because it calls nothing that a student writes.
test("configuration join and leave (5A)", () => {
  const one = joinGroups(firstConfig(SHARD_COUNT), [{ name: "1", servers: ["x", "y", "z"] }]);
  const both = joinGroups(one, [{ name: "2", servers: ["a", "b", "c"] }]);
  checkConfig(one, [1]);
  checkConfig(both, [1, 2]);
  checkServers(both, 1, ["x", "y", "z"]);
  checkServers(both, 2, ["a", "b", "c"]);
  checkConfig(leaveGroups(both, ["1"]), [2]);
  expect(leaveGroups(both, ["1", "2"]).shards).toEqual(firstConfig(SHARD_COUNT).shards);
});

test("rebalancing gives the same owners as the course's code (5A)", () => {
  const names = "123456789".split("");
  const configs = [firstConfig(SHARD_COUNT)];
  for (const name of names) configs.push(joinGroups(configs.at(-1)!, [groupNamed(name)]));
  for (const name of names.slice(1)) configs.push(leaveGroups(configs.at(-1)!, [name]));
  expect(configs.slice(1).map(({ number, shards }) => `${number}: ${shards.join("")}`)).toEqual([
    "1: 111111111111",
    "2: 222222111111",
    "3: 332222331111",
    "4: 434222334111",
    "5: 434522334511",
    "6: 664522334511",
    "7: 664522334571",
    "8: 664582334571",
    "9: 664582934571",
    "10: 664581934571",
    "11: 664581974571",
    "12: 668581979571",
    "13: 668181979671",
    "14: 788181979971",
    "15: 188181989991",
    "16: 119111999991",
    "17: 111111111111",
  ]);
});

test("keys are in the same shards as in the course (5A)", () => {
  expect(KEYS.map(shardOfKey).join(" ")).toBe(
    "10 9 0 11 6 5 8 7 6 5 7 8 5 6 3 4 1 2 11 0 4 3 2 1 0 11 10 9 0 11 " +
      "9 10 11 0 5 6 7 8 5 6 10 9 0 11 6 5 8 7 6 5 3 4 1 2 7 8 5 6 11 0",
  );
  // These are the 32-bit FNV-1a hashes of the two keys.
  expect([shardOf("a", 1021), shardOf("foobar", 1021)]).toEqual([3_826_002_220 % 1021, 3_214_735_720 % 1021]);
});
