import { expect, test } from "vitest";

import type { NodeStatus } from "../../../server/index.js";
import { healthOf } from "../../../server/monitoring/health.js";
import type { Sample } from "../../../server/monitoring/rates.js";
import { checkReadiness, stopVerdict } from "../../../server/monitoring/readiness.js";
import { reportOnShardGroups } from "../../../tools/cli/cluster/status-report.js";
import { shardedStory } from "../../harness/sim/sharded-nodes.js";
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

test(
  "the status at a shard map covers every shard group",
  shardedStory(async (nodes) => {
    const client = await nodes.startStore();
    const { clock } = nodes.machines.runtime;
    const context = { client, group: "kv", limits: { timeoutMs: 1000 } };
    const report = async () => reportOnShardGroups(context, await checkReadiness(() => client.status(), clock), clock);
    const lines = ["east", "west"].map((name) => `shard group ${name}: 0 more voters may fail`);
    expect(await report()).toEqual({ isWell: true, lines });
    nodes.machines.crash(3);
    expect(await report()).toEqual({
      isWell: false,
      lines: [lines[0], expect.stringMatching(/^shard group west: no node/)],
    });
  }),
);

test(
  "the status at a shard map says if the map has lost the shard group in its own cluster",
  shardedStory(async (nodes) => {
    const first = await nodes.start([1]);
    const { shards } = nodes.connect([1]);
    await shards.init({ count: 1 });
    await shards.join("home", first);
    const moved = { ...nodes.machines.addressOf(1), port: 7100 };
    nodes.machines.crash(1);
    await nodes.start([1], { nodes: [moved] });
    await nodes.sleep(2000);
    const client = nodes.machines.connect({ nodes: [moved] });
    const { clock } = nodes.machines.runtime;
    const context = { client, group: "kv", limits: { timeoutMs: 1000 } };
    const report = async () => reportOnShardGroups(context, await checkReadiness(() => client.status(), clock), clock);
    expect(await report()).toEqual({
      isWell: false,
      lines: [expect.stringMatching(/^shard group home: no node.*"kvraft shards join home \S+:7100"$/)],
    });
    await client.shards.join("home", `${moved.host}:7100`);
    expect(await report()).toEqual({ isWell: true, lines: [] });
  }),
);
