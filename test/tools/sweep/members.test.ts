// @module-tag slow

import { describe, expect, test } from "vitest";

import type { MemberList } from "../../../consensus/index.js";
import {
  checkPlan,
  describeMembers,
  ENGINE_NAMES,
  type EngineName,
  generatePlan,
  generateShow,
  type Invariant,
  type MemberChange,
  type Plan,
  runPlan,
} from "../../../tools/sweep/index.js";
import { MemberOracle } from "../../../tools/sweep/invariants/members.js";
import { nodeProgram } from "../../../tools/sweep/nodes/index.js";
import { shrinkPlan } from "../../../tools/sweep/runner/index.js";
import { SEED } from "../../harness/runner/depth.js";
import { testVariants } from "../../harness/runner/variants.js";

function list(voters: readonly number[], learners: readonly number[] = [], generation = 1): MemberList {
  const member = (id: number) => ({ id, incarnation: "old", address: "", isVoter: voters.includes(id) });
  return { generation, members: [...voters, ...learners].map(member) };
}

/** Three members and two spare machines, without faults. */
function planOf(engine: EngineName, changes: readonly MemberChange[]): Plan {
  const show = generateShow({ seed: SEED, engine, servers: 3, spares: 2, clients: 1, chaosMs: 5000, faults: [] });
  const clients = show.clients.map(({ operations }) => ({ operations: operations.slice(0, 5) }));
  return checkPlan({ ...show, clients, members: { first: 3, changes } });
}

/** Runs a plan, and returns the members as server 2 has committed them in the end. */
async function finalMembers(plan: Plan): Promise<string> {
  let last: MemberList = list([], [], 0);
  const { violation } = await runPlan(plan, {
    program: nodeProgram,
    observers: [{ membersChanged: ({ server, committed }) => void (server === 2 && (last = committed)) }],
  });
  expect(violation).toBeNull();
  return describeMembers({ ...last, members: last.members.toSorted((a, b) => a.id - b.id) });
}

function broken(act: (oracle: MemberOracle) => void): Invariant[] {
  const rules: Invariant[] = [];
  act(new MemberOracle(5, 3, (rule) => void rules.push(rule)));
  return rules;
}

describe("the oracle of members", () => {
  const before = list([0, 1, 2], [3]);

  test.each<[string, MemberList, boolean, Invariant[]]>([
    ["a promotion", list([0, 1, 2, 3]), true, []],
    ["a change before the last is committed", list([0, 1, 2, 3]), false, ["changeInTurn"]],
    ["a swap of voters", list([0, 1, 3]), true, ["oneVoterChange"]],
    ["a leader that removes itself", list([1, 2], [3]), true, ["votersStay"]],
    ["a demotion", list([0, 1], [2, 3]), true, ["votersStay"]],
    ["a voter that was no learner", list([0, 1, 2, 4], [3]), true, ["learnerFirst"]],
    ["an old generation", list([0, 1, 2], [], 0), true, ["generationGrows"]],
  ])("judges %s", (_, next, isSettled, rules) => {
    expect(broken((oracle) => oracle.checkChange(0, before, next, isSettled))).toEqual(rules);
  });

  test("lets neither a learner nor a wiped voter campaign", () => {
    expect(broken((oracle) => oracle.checkCampaign(2, before))).toEqual([]);
    expect(broken((oracle) => oracle.checkCampaign(3, before))).toEqual(["votersCampaign"]);
    for (const members of [before, new MemberOracle(5, 3, () => {}).first]) {
      const rules = broken((oracle) => {
        oracle.wipe(2, "old");
        oracle.checkCampaign(2, members);
      });
      expect(rules).toEqual(["votersCampaign"]);
    }
  });

  test.each<[string, number, number, Invariant[]]>([
    ["a voter", 1, 3, []],
    ["a learner", 3, 3, ["readQuorum"]],
    ["a voter before it began", 1, 1, ["readQuorum"]],
  ])("judges a read that was confirmed by %s", (_, from, seq, rules) => {
    const found = broken((oracle) => {
      oracle.checkReads(0, 2, { type: "read", read: 7 }, [], before);
      oracle.checkReads(0, seq, { type: "reply", from }, [{ type: "readReady", reads: [7] }], before);
    });
    expect(found).toEqual(rules);
  });
});

describe("plans that change the members", () => {
  const changes: MemberChange[] = [
    { type: "wipe", atMs: 1000, server: 1, forMs: 50 },
    { type: "replace", atMs: 1100, server: 0, by: 3, isDead: true },
    { type: "add", atMs: 1200, server: 4, isVoter: false },
  ];

  test("a user adds and removes servers", async () => {
    const interventions = [
      { seq: 100, action: { type: "addServer", server: 3 } },
      { seq: 200, action: { type: "removeServer", server: 0 } },
    ] as const;
    const { members, ...fixed } = planOf("raft", []);
    expect(await finalMembers(checkPlan({ ...fixed, members, interventions }))).toBe("S1 S2 S3");
    expect(() => checkPlan({ ...fixed, interventions })).toThrow("give the plan a field `members`");
    expect(() => planOf("raft", [{ type: "replace", atMs: 0, server: 0, by: 5, isDead: false }])).toThrow(
      "changes[0].by",
    );
  });

  test("a target that is never reached is a violation, and shrinks to one change", async () => {
    // A server that is never upgraded keeps the version from rising, and the members of bare servers wait for that.
    const planned = planOf("raft", [{ type: "remove", atMs: 0, server: 4 }, ...changes.slice(2)]);
    const limits = { ...planned.limits, livenessMs: 500 };
    const plan = { ...planned, upgrades: [{ server: 0, atMs: 1e6 }], clients: [], chaosMs: 1300, limits };
    const shrunk = await shrinkPlan(plan, { maxRuns: 12 });
    expect(shrunk?.outcome.violation?.rule).toBe("the members reach their target");
    expect(shrunk?.plan.members?.changes).toEqual(changes.slice(2));
  });

  test("are generated for about a fifth of all seeds, and survive JSON", () => {
    const plans = Array.from({ length: 100 }, (_, seed) => generatePlan(seed)).filter(({ members }) => members);
    expect(plans.length).toBeGreaterThan(12);
    expect(plans.length).toBeLessThan(33);
    for (const plan of plans) expect(checkPlan(JSON.parse(JSON.stringify(plan)))).toEqual(plan);
  });

  testVariants(ENGINE_NAMES)("%s reaches the last target, on bare servers and on nodes", async (engine) => {
    expect(await finalMembers(planOf(engine, changes))).toBe("S1 S2 S3 (S4)");
    expect(await finalMembers({ ...planOf(engine, changes), nodes: true, chaosMs: 9000 })).toBe("S1 S2 S3 (S4)");
  });
});
