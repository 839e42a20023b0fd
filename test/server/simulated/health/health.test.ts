// @module-tag slow

import { describe, expect, test } from "vitest";

import { ENGINE_NAMES, type EngineName } from "../../../../server/config/settings.js";
import type { KvClient, NodeStatus } from "../../../../server/index.js";
import { overviewOf } from "../../../../server/health/member-overview.js";
import { healthOf } from "../../../../server/health/health.js";
import { checkReadiness, stopVerdict } from "../../../../server/health/readiness.js";
import { allGroups, notReady, type Sample } from "../../../../server/protocol/status.js";
import { describeMembers } from "../../../../tools/cli/cluster/member.js";
import { Diagnoser } from "../../../../tools/cli/cluster/status-report.js";
import { testVariants } from "../../../harness/runner/variants.js";
import { withNodes } from "../../../harness/sim/node-story.js";
import { Pool } from "../../../harness/sim/pool.js";

/**
 * A cluster in which node 1 led every group when `arrange` began, and what every statement about it must say
 * afterwards.
 */
interface Situation {
  readonly nodes: number;
  readonly hasSecret?: false;
  readonly arrange: (pool: Pool, client: KvClient) => Promise<unknown>;
  readonly spare: number;
  /** The running nodes whose /readyz answers 503. */
  readonly unready: readonly number[];
  readonly stoppable: readonly number[];
  readonly isWell?: true;
}

/** A connection counts as lost after five silent seconds. */
const NOTICE_MS = 7000;

async function fill({ clerk }: KvClient): Promise<void> {
  for (let i = 0; i < 3; i++) await clerk.put(`k${i}`, new Uint8Array(200_000));
}

function cutAll(pool: Pool, ...pairs: [number, number][]): Promise<void> {
  for (const [one, other] of pairs) pool.cut(one, other);
  return pool.sleep(NOTICE_MS);
}

const SITUATIONS: Readonly<Record<string, Situation>> = {
  "all is well": { nodes: 3, arrange: async () => {}, spare: 1, unready: [], stoppable: [1, 2, 3], isWell: true },
  "one of five is down": {
    nodes: 5,
    arrange: async ({ net }) => net.crash(5),
    spare: 1,
    unready: [],
    stoppable: [1, 2, 3, 4, 5],
  },
  "a disk is full": {
    nodes: 3,
    arrange: async (pool, client) => {
      pool.net.machine(3).disk.faults.capacityBytes = 0;
      for (let i = 0; pool.net.node(3).status().groups["kv"]?.disk?.health === "ok" && i < 20; i++) await fill(client);
    },
    spare: 0,
    unready: [3],
    stoppable: [3],
  },
  "the disk of an idle node is full": {
    nodes: 3,
    arrange: async (pool) => {
      await pool.sleep(1000);
      pool.net.machine(3).disk.faults.capacityBytes = 0;
      await pool.sleep(2100);
    },
    spare: 0,
    unready: [3],
    stoppable: [3],
  },
  "a disk hangs": {
    nodes: 3,
    arrange: async (pool, { clerk }) => {
      pool.net.machine(3).timing.hungUntil = pool.net.runtime.clock.now() + 100_000;
      await clerk.put("k", "v");
      await pool.sleep(NOTICE_MS);
    },
    spare: 0,
    unready: [3],
    stoppable: [3],
  },
  "a voter lags in one group": {
    nodes: 3,
    arrange: async (pool, client) => {
      pool.throttle(1, 3, 30);
      await fill(client);
      await pool.sleep(2000);
    },
    spare: 0,
    unready: [3],
    stoppable: [3],
  },
  "a voter is cut off from the leader of an unlisted system group": {
    nodes: 3,
    hasSecret: false,
    arrange: async (pool) => {
      await pool.net.node(1).transferLeadership("kv", 2);
      await cutAll(pool, [1, 3]);
    },
    spare: 0,
    unready: [3],
    stoppable: [3],
  },
  "two followers are cut off from each other": {
    nodes: 3,
    arrange: (pool) => cutAll(pool, [2, 3]),
    spare: 0,
    unready: [],
    stoppable: [2, 3],
  },
  "a link has been silent for less than the idle timeout": {
    nodes: 3,
    arrange: (pool) => {
      pool.cut(2, 3);
      return pool.sleep(4100);
    },
    spare: 0,
    unready: [],
    stoppable: [2, 3],
  },
  "a link between followers is cut in one direction": {
    nodes: 3,
    arrange: (pool) => {
      pool.net.cluster.cut([[1, 2]]);
      return pool.sleep(NOTICE_MS);
    },
    spare: 0,
    unready: [],
    stoppable: [2, 3],
  },
  // Without node 1, only node 2 reaches a majority, and the others refuse it their votes if its log is the shortest.
  "three of five voters reach only the other two": {
    nodes: 5,
    arrange: (pool) => cutAll(pool, [3, 4], [3, 5], [4, 5]),
    spare: 0,
    unready: [],
    stoppable: [3, 4, 5],
  },
  "there is no leader": {
    nodes: 3,
    arrange: (pool) => cutAll(pool, [1, 2], [1, 3], [2, 3]),
    spare: 0,
    unready: [1, 2, 3],
    stoppable: [],
  },
  "a joiner is catching up": {
    nodes: 3,
    arrange: async (pool, client) => {
      await fill(client);
      await pool.net.join(4);
      pool.throttle(1, 4, 30);
      await client.members.add(pool.net.addressOf(4), { wait: false });
      await pool.sleep(2000);
    },
    spare: 1,
    unready: [4],
    stoppable: [1, 2, 3, 4],
  },
};

/** Runs `tell` in a situation. */
function inSituation(
  { nodes, hasSecret, arrange }: Pick<Situation, "nodes" | "hasSecret" | "arrange">,
  engine: EngineName,
  tell: (pool: Pool, client: KvClient) => Promise<void>,
): Promise<void> {
  const settings = { engine, ...(hasSecret === false && { allowUnauthenticated: true }) };
  return withNodes(
    async (net) => {
      const pool = new Pool(net);
      // Node 1 wins every election, because the others wait longer. An unlisted group cannot be transferred to it.
      await Promise.all(
        net.ids.map((id) => net.start(id, { electionTimeout: id === 1 ? 200 : 500, heartbeatInterval: 50 })),
      );
      await pool.named(...net.ids);
      expect(Object.values(allGroups(net.node(1).status())).map(({ role }) => role)).toEqual(["leader", "leader"]);
      const client = net.connect();
      await client.clerk.put("k", "first");
      await pool.sleep(1000);
      await arrange(pool, client);
      await tell(pool, client);
    },
    { nodes, spares: 1, settings },
  );
}

async function expectAgreement(situation: Situation, { net }: Pool, client: KvClient): Promise<void> {
  const { spare, unready, stoppable, isWell = false } = situation;
  const { clock } = net.runtime;
  const statuses = net.running.map((node): NodeStatus => node.status());
  const scrapes = await Promise.all(net.running.map((node) => node.metrics()));
  const gauge = (name: string): number[] => scrapes.map((text) => Number(text.split(`\n${name} `)[1]?.[0]));
  const sample = (): Promise<Sample[]> => client.statusOfAll(1000);
  const [overview, health, samples] = await Promise.all([
    client.members.list(),
    checkReadiness(sample, clock),
    sample(),
  ]);
  const ids = overview.members.map(({ id }) => id);
  const verdicts = await Promise.all(ids.map((id) => client.canStop(id)));
  const running = overview.members.filter(({ id }) => statuses.some((status) => status.id === id));
  expect({
    readyz: statuses.flatMap((status) => (notReady(status).length > 0 ? status.id : [])),
    readyMetric: gauge("kvraft_ready").flatMap((value, i) => (value === 0 ? statuses[i]!.id : [])),
    listed: running.flatMap(({ id, notReady: reasons }) => (reasons!.length > 0 ? id : [])),
  }).toEqual({ readyz: unready, readyMetric: unready, listed: unready });
  expect({
    list: overview.failuresTolerated,
    dashboard: overviewOf(healthOf(samples)).failuresTolerated,
    metric: Math.max(...gauge("kvraft_failures_tolerated")),
  }).toEqual({ list: spare, dashboard: spare, metric: spare });
  expect(ids.filter((_, i) => verdicts[i]!.canStop)).toEqual(stoppable);
  const diagnosis = await new Diagnoser({ client, group: "kv", limits: { timeoutMs: 1000 } }, clock).diagnose(health);
  expect(diagnosis.findings.every(({ severity }) => severity !== "error")).toBe(isWell);
  const text = describeMembers(overview);
  expect(diagnosis.verdict).toBe(text.split("\n").at(-1));
  if (!overview.hasLeader) expect(text).not.toMatch(/ up |may fail/);
}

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

describe.each(Object.entries(SITUATIONS))("%s", (_, situation) => {
  testVariants(ENGINE_NAMES)("all statements agree (%s)", (engine) =>
    inSituation(situation, engine, (pool, client) => expectAgreement(situation, pool, client)),
  );

  // No situation has more than one spare voter, and then every voter is stoppable. So these are all the sets that may
  // fail.
  test.for(situation.stoppable)("every group goes on without node %i", (victim) =>
    inSituation(situation, "raft", async ({ net }, { clerk }) => {
      if (net.machine(victim).node !== null) net.crash(victim, true);
      await clerk.put("k", "after", { timeoutMs: 10_000 });
      await net.runtime.clock.sleep(3000);
      const groups = net.running.flatMap((node) => Object.entries(allGroups(node.status())));
      expect(groups.flatMap(([name, { isSettled }]) => (isSettled ? name : [])).sort()).toEqual(["kv", "users"]);
    }),
  );
});
