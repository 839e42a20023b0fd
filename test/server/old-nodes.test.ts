// How the operator's calls handle the statuses of older releases.

import { expect, test } from "vitest";

import { RELEASE } from "../../server/config/release.js";
import { checkReleases } from "../../server/health/readiness.js";
import { oldLeaderError } from "../../server/protocol/old-leader.js";

const LEADER = { isSettled: true, isCaughtUp: true, clusterVersion: 1 };
const samplesOf = (release: string, kv: object) => [{ id: 2, status: { release, groups: { kv } } }] as never;

test("only an older leader that has applied its log is blamed for a low cluster version", () => {
  expect(oldLeaderError(samplesOf("0.13.0", LEADER))?.message).toContain("node 2 leads at version 1; upgrade a node");
  expect(oldLeaderError(samplesOf(RELEASE, LEADER))).toBeUndefined();
  for (const change of [{ isSettled: false }, { isCaughtUp: false }, { clusterVersion: 6 }]) {
    expect(oldLeaderError(samplesOf("0.13.0", { ...LEADER, ...change }))).toBeUndefined();
  }
});

test("the health of a node before 0.12.0 is refused", () => {
  expect(() => checkReleases(samplesOf("0.5.0", LEADER))).toThrow("node 2 runs release 0.5.0, which is too old");
});
