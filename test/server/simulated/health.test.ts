import { expect, test } from "vitest";

import type { NodeStatus } from "../../../server/index.js";
import { healthOf } from "../../../server/monitoring/health.js";
import type { Sample } from "../../../server/monitoring/rates.js";
import { stopVerdict } from "../../../server/monitoring/readiness.js";
import { inSituation, SITUATIONS } from "./health.shared.js";

test("the number of spare voters holds for the next steps of a change", () =>
  inSituation(SITUATIONS["all is well"]!, "raft", async (_, client) => {
    const samples = await client.statusOfAll(1000);
    const member = (id: number, incarnation = "") => ({ id, incarnation, address: "", isVoter: true });
    const edited = (edit: (status: NodeStatus) => unknown): Sample[] =>
      structuredClone(samples).map((sample) => (edit(sample.status!), sample));
    const wanting = (...members: object[]) =>
      healthOf(edited((status) => Object.assign(status, { desired: { generation: 9, members } })));

    const shrinking = wanting(member(1), member(2));
    expect(shrinking.failuresTolerated).toBe(0);
    expect([1, 3].map((id) => stopVerdict(shrinking, id).canStop)).toEqual([false, true]);
    expect(wanting(member(1), member(2), { ...member(3, "new disk"), hasJoined: true }).failuresTolerated).toBe(0);
    // Node 3 keeps its vote for as long as its successor is not ready.
    expect(wanting(member(1), member(2), member(4)).failuresTolerated).toBe(1);
    // The leader has appended the promotion of node 4, which has died since.
    const promoting = edited(
      ({ groups: { kv } }) => kv!.isSettled && (kv!.followers as unknown[]).push({ id: 4, isVoter: true }),
    );
    expect(healthOf(promoting).failuresTolerated).toBe(0);
  }));
