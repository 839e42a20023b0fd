import { expect, test } from "vitest";

import { planChange, type Probe } from "../../../../server/node/membership/plan-change.js";
import type { Target } from "../../../../server/protocol/admin.js";
import type { MemberRequest } from "../../../../server/protocol/member-request.js";
import { setTarget, SystemState } from "../../../../server/system-group/system-state.js";
import type { NodeStatus } from "../../../../server/protocol/status.js";
import { removeUser, UserStore } from "../../../../server/system-group/users.js";

function targetOf(count: number, generation = 1): Target {
  const ids = Array.from({ length: count }, (_, i) => i + 1);
  const members = ids.map((id) => ({ id, incarnation: `disk ${id}`, address: `host${id}:1`, isVoter: true }));
  return { generation, members, removed: [] };
}

const versions = { clusterVersion: 2, maxClusterVersion: 2 };
const statusOf = (group: object = {}, node: object = {}): NodeStatus =>
  ({
    ...versions,
    persistent: true,
    peers: [],
    groups: { own: { failure: null, ...group } },
    ...node,
  }) as unknown as NodeStatus;

/** Plans a change that brings node 10. All nodes answer, and `status` is that of node 10. */
function plan(target: Target, request: Partial<MemberRequest>, status = statusOf()): Promise<Target> {
  const probe = async ({ id }: { id: number }): Promise<Probe> => {
    return { incarnation: `disk ${id}`, isWaiting: id === 10, status: id === 10 ? status : statusOf() };
  };
  const survey = {
    target,
    present: target.members,
    own: statusOf({ rules: 2 }),
    stateBytes: Infinity,
    probe,
    probeNew: probe,
  };
  const add = { id: 10, host: "host10", port: 1 };
  return planChange({ kind: "add", add, remove: null, dryRun: false, ...request }, survey);
}

test("a tenth voter is refused, but a learner or a replacement is not", async () => {
  await expect(plan(targetOf(9), {})).rejects.toMatchObject({ code: "TOO_MANY_MEMBERS" });
  const withLearner = await plan(targetOf(9), { kind: "learner" });
  await expect(plan(withLearner, {})).rejects.toMatchObject({ code: "TOO_MANY_MEMBERS" });
  const replaced = await plan(targetOf(9), { kind: "replace", remove: 1 });
  expect(replaced).toMatchObject({ generation: 2, removed: [1] });
  expect(replaced.members.at(-1)).toMatchObject({ id: 10, incarnation: "disk 10", hasJoined: true });
});

test.each([
  ["an older state machine", statusOf({ newestRules: 1 })],
  ["a group that has stopped", statusOf({ failure: "the disk has failed" })],
  ["no persistence", statusOf({}, { persistent: false })],
])("a node with %s is refused", async (_, status) => {
  await expect(plan(targetOf(3), {}, status)).rejects.toMatchObject({ code: "NODE_MISMATCH" });
});

test("a target is set only on top of the one that it was planned from", () => {
  const state = new SystemState();
  const results = [targetOf(3), targetOf(4), targetOf(5, 3), targetOf(2, 2)].map((each) =>
    state.apply(setTarget(each)),
  );
  expect(results).toEqual([true, false, false, true]);
});

test("snapshots keep the format of earlier releases until the members change", () => {
  const state = new SystemState();
  const users = new UserStore();
  const copy = new SystemState();
  for (const each of [state, users]) each.apply(removeUser("default"));
  expect(state.snapshot()).toEqual(users.snapshot());
  state.apply(setTarget(targetOf(3)));
  copy.restore(state.snapshot());
  expect([copy.target, copy.list()]).toEqual([targetOf(3), []]);
  copy.restore(users.snapshot());
  expect(copy.target).toBeNull();
});
