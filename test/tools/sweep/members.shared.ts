import { expect } from "vitest";

import type { MemberList } from "../../../consensus/index.js";
import { checkPlan, describeMembers, generateShow } from "../../../tools/sweep/index.js";
import { runPlan, type EngineName, type MemberChange, type Plan } from "../../../tools/sweep/index.js";
import { nodeProgram } from "../../../tools/sweep/nodes/index.js";

export function list(voters: readonly number[], learners: readonly number[] = [], generation = 1): MemberList {
  const member = (id: number) => ({ id, incarnation: "old", address: "", isVoter: voters.includes(id) });
  return { generation, members: [...voters, ...learners].map(member) };
}

/** Three members and two spare machines, without faults. */
export function planOf(engine: EngineName, changes: readonly MemberChange[]): Plan {
  const show = generateShow({ seed: 1, engine, servers: 3, spares: 2, clients: 1, chaosMs: 5000, faults: [] });
  const clients = show.clients.map(({ operations }) => ({ operations: operations.slice(0, 5) }));
  return checkPlan({ ...show, clients, members: { first: 3, changes } });
}

/** Runs a plan, and returns the members as server 2 has committed them in the end. */
export async function finalMembers(plan: Plan): Promise<string> {
  let last: MemberList = list([], [], 0);
  const { violation } = await runPlan(plan, {
    program: nodeProgram,
    observers: [{ membersChanged: ({ server, committed }) => void (server === 2 && (last = committed)) }],
  });
  expect(violation).toBeNull();
  return describeMembers({ ...last, members: last.members.toSorted((a, b) => a.id - b.id) });
}
