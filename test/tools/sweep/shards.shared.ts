import { expect, vi } from "vitest";

import type { RestoredState } from "../../../kvraft/internal.js";
import { Arrival } from "../../../shards/server/transfer.js";
import { quietConditions } from "../../../sim/internal.js";
import { checkPlan, type Invariant, INVARIANTS, type Plan, runPlan } from "../../../tools/sweep/index.js";

export const group = {
  servers: 1,
  faults: [],
  core: { servers: [0], others: [] },
  network: { ...quietConditions, delayMs: [1, 1] },
  raft: { heartbeatMs: 50, electionTimeoutMinMs: 100, electionTimeoutMaxMs: 200 },
  kv: { maxRaftState: 2000, maxSessions: 100, readMode: "barrier", historyBytes: 100_000, maxReplyBytes: 100 },
  storage: { segmentBytes: 8192, recordBytes: 8192, diskFullRetryMs: 50 },
  disk: { writeMs: [0, 0], syncMs: [0, 0], slowRate: 0, slowMs: [0, 0], blockBytes: 512 },
};

export const append = (key: string, i: number) => ({
  kind: "append",
  key,
  value: `0.${i};`,
  thinkMs: 100,
  timeoutMs: 0,
  byAbort: false,
  pipelined: false,
});

/** One shard moves from g1 to g2 in several parts, while a client appends, a TTL runs and a watcher is away. */
export function moving(shards: object = {}, more: object = {}): Plan {
  return checkPlan({
    ...group,
    seed: 1,
    chaosMs: 900,
    hasRevisions: true,
    interventions: [],
    upgrades: [],
    kv: { ...group.kv, maxReplyBytes: undefined },
    limits: { livenessMs: 3000, eventsPerSecond: 100_000 },
    clients: [{ operations: Array.from({ length: 7 }, (_, i) => append("f/k", i)) }],
    workers: [{ rate: 1, errands: [{ kind: "expire", key: "passing/0", ttlMs: 1000, thinkMs: 0, timeoutMs: 0 }] }],
    watchers: [
      {
        prefix: "f/",
        isFromStart: true,
        hearsProgress: false,
        paceMs: 0,
        breaks: [{ afterMs: 50, awayMs: 800, dies: false }],
      },
    ],
    shards: {
      count: 1,
      map: "plain",
      first: [1],
      groups: [group, group],
      strikes: [],
      scans: [],
      inDoubtMs: 0,
      changes: [
        { type: "join", atMs: 600, group: 2 },
        { type: "leave", atMs: 600, group: 1 },
      ],
      movers: [{ isBackground: true, faults: [] }],
      ...shards,
    },
    ...more,
  });
}

/** Plants a bug that damages each copy that is not empty, just before it is installed. */
export function plantInCopy(damage: (copy: RestoredState) => unknown): void {
  const { finish } = Arrival.prototype;
  vi.spyOn(Arrival.prototype, "finish").mockImplementation(function* (this: Arrival) {
    const copy = (yield* finish.call(this))!;
    if (copy.revision > 0) damage(copy);
    return copy;
  });
}

export async function expectViolation(rule: Invariant, text: string, plan = moving()): Promise<void> {
  const { violation } = await runPlan(plan);
  expect(violation).toMatchObject({ rule: INVARIANTS[rule], message: expect.stringContaining(text) });
}
