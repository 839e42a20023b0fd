// @module-tag slow

import { afterEach, describe, expect, test, vi } from "vitest";

import type { RestoredState } from "../../../kvraft/internal.js";
import { Internal, runToEnd } from "../../../runtime/index.js";
import { GroupStore, ShardKind, shardOf, type Slot } from "../../../shards/internal.js";
import { Exports } from "../../../shards/server/exports.js";
import { Arrival } from "../../../shards/server/transfer.js";
import { Usage } from "../../../shards/server/usage.js";
import { quietConditions } from "../../../sim/internal.js";
import { replayCommand } from "../../../tools/cli/sweep/format.js";
import { parseSeedList } from "../../../tools/cli/sweep/seed-list.js";
import { recordLines, recordPlan } from "../../../tools/visualizer/index.js";
import {
  checkPlan,
  ENGINE_NAMES,
  generateShardedPlan,
  type Invariant,
  INVARIANTS,
  type Plan,
  runPlan,
} from "../../../tools/sweep/index.js";
import { checkPlanRun, shrinkPlan } from "../../../tools/sweep/runner/index.js";
import { SEED } from "../../harness/runner/depth.js";
import { pinned, testVariants } from "../../harness/runner/variants.js";

const group = {
  servers: 1,
  faults: [],
  core: { servers: [0], others: [] },
  network: { ...quietConditions, delayMs: [1, 1] },
  raft: { heartbeatMs: 50, electionTimeoutMinMs: 100, electionTimeoutMaxMs: 200 },
  kv: { maxRaftState: 2000, maxSessions: 100, readMode: "barrier", historyBytes: 100_000, maxReplyBytes: 100 },
  storage: { segmentBytes: 8192, recordBytes: 8192, diskFullRetryMs: 50 },
  disk: { writeMs: [0, 0], syncMs: [0, 0], slowRate: 0, slowMs: [0, 0], blockBytes: 512 },
};

const append = (key: string, i: number) => ({
  kind: "append",
  key,
  value: `0.${i};`,
  thinkMs: 100,
  timeoutMs: 0,
  byAbort: false,
  pipelined: false,
});

/** One shard moves from g1 to g2 in several parts, while a client appends, a TTL runs and a watcher is away. */
function moving(shards: object = {}, more: object = {}): Plan {
  return checkPlan({
    ...group,
    seed: SEED,
    chaosMs: 900,
    hasRevisions: true,
    interventions: [],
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
function plantInCopy(damage: (copy: RestoredState) => unknown): void {
  const { finish } = Arrival.prototype;
  vi.spyOn(Arrival.prototype, "finish").mockImplementation(function* (this: Arrival) {
    const copy = (yield* finish.call(this))!;
    if (copy.revision > 0) damage(copy);
    return copy;
  });
}

async function expectViolation(rule: Invariant, text: string, plan = moving()): Promise<void> {
  const { violation } = await runPlan(plan);
  expect(violation).toMatchObject({ rule: INVARIANTS[rule], message: expect.stringContaining(text) });
}

/** Plants a bug in the command of this kind. `bug` gets the group, and a function that executes a command correctly. */
function plantIn(kind: number, bug: (store: GroupStore, op, apply) => unknown): void {
  const applyInSteps = GroupStore.prototype[Internal.applyInSteps];
  vi.spyOn(GroupStore.prototype, Internal.applyInSteps).mockImplementation(function* (this: GroupStore, op, context) {
    if (op[0] !== kind) return yield* applyInSteps.call(this, op, context);
    return bug(this, op, (one) => runToEnd(applyInSteps.call(this, one, context))) as never;
  });
}

const slotsOf = (store: GroupStore) => store.slots as Map<number, Slot>;

describe("the sharded sweep", () => {
  afterEach(() => void vi.restoreAllMocks());

  test("a correct move passes, and its record has the steps", async () => {
    const { outcome, record } = await recordPlan(moving());
    expect(outcome).toMatchObject({ violation: null, coverage: { shardMoved: 1, manyParts: 1, ttlMoved: 1 } });
    expect([...recordLines(record)].join("\n")).toContain("shard 0 is serving in g2 at epoch 2");
  });

  test("accepts replicas that keep different parts of a shard's history", async () => {
    const { trimHistory } = Usage.prototype;
    let forgetful: Usage | undefined;
    const limitOf = (usage: Usage, maxBytes: number): number => {
      if (usage.historyBytes > 0) forgetful ??= usage;
      return usage === forgetful ? 0 : maxBytes;
    };
    vi.spyOn(Usage.prototype, "trimHistory").mockImplementation(function (this: Usage, maxBytes) {
      trimHistory.call(this, limitOf(this, maxBytes));
    });
    const trio = { ...group, servers: 3, core: { servers: [0, 1, 2], others: [] } };
    const { violation } = await runPlan(moving({ groups: [trio], changes: [] }, { watchers: [], workers: [] }));
    expect(violation).toBeNull();
    expect(forgetful?.historyBytes).toBe(0);
  });

  test("finds a shard that is whole in no group", async () => {
    plantIn(ShardKind.freeze, (_, op, apply) => [apply(op), apply(op.with(0, ShardKind.drop))][0]);
    await expectViolation("shardOwner", "no running group has it whole at epoch 1");
  });

  test("finds a shard that two groups serve", async () => {
    plantIn(ShardKind.drop, (store) => {
      slotsOf(store).set(0, { ...store.slots.get(0)!, state: "serving" });
      return "done";
    });
    await expectViolation("shardOwner", "serving in g1 at epoch 1, serving in g2 at epoch 2");
  });

  test("finds a target that serves before its move is published", async () => {
    plantIn(ShardKind.install, (_, op, apply) => apply(op.with(op.length - 1, false)));
    await expectViolation("shardDecision", "although the move from epoch 1 is copying");
  });

  test("finds a restart that loses an arriving shard", async () => {
    const adopt = GroupStore.prototype.adopt;
    vi.spyOn(GroupStore.prototype, "adopt").mockImplementation(function (this: GroupStore, restored) {
      adopt.call(this, restored);
      if (this.slots.get(0)?.state === "arriving") slotsOf(this).delete(0);
    });
    const fault = { kind: "crashLeader", atMs: 1, forMs: 10, power: false };
    const strikes = [{ at: "part", nth: 1, side: "target", snapshots: true, fault }];
    await expectViolation("shardOwner", "has restored its snapshot", moving({ strikes }));
  });

  test("finds a write that is applied twice", async () => {
    plantIn(ShardKind.routed, (_, op, apply) => (op[2] === 2 && op[3][1] === "f/k" && apply(op), apply(op)));
    await expectViolation("shardWrites", "but the committed writes give");
  });

  test("finds a revision that goes back", async () => {
    plantInCopy((copy) => copy.revision--);
    await expectViolation("shardRevisions", "g2 has it at revision");
  });

  test("finds a watch that cannot resume at the new owner", async () => {
    plantInCopy(({ history, revision }) => history.clear(revision));
    await expectViolation("shardWatch", "is told that the oldest is");
  });

  test("finds a lease that ends early at the new owner", async () => {
    plantInCopy(({ keyspace }) => (keyspace.leases.leaseClock.ms += 1000));
    await expectViolation("shardLease", "had 1000 ms to live, but g2 ends it after");
  });

  test("finds limits that bound each shard instead of the group", async () => {
    vi.spyOn(Usage.prototype, "apply").mockImplementation((store, op, context) =>
      store[Internal.applyInSteps](op, context),
    );
    const limited = { ...group, kv: { ...group.kv, limits: [{ valueBytes: 100, stateBytes: 10_000, keys: 1 }] } };
    const keys = [0, 1].map((shard) => ["a/k", "b/k"].find((key) => shardOf(key, 2) === shard)!);
    const load = { workers: undefined, watchers: undefined, clients: [{ operations: keys.map(append) }] };
    await expectViolation("shardLimits", "gives g1 2 keys", moving({ count: 2, groups: [limited, group] }, load));
  });

  test("finds a frozen shard that is never dropped", async () => {
    plantIn(ShardKind.drop, () => "done");
    const changes = [{ type: "move", atMs: 100, shard: 0, group: 2 }];
    await expectViolation("liveness", "g1 still holds shard 0", moving({ first: [1, 2], changes }));
  });

  test("finds a copy that starts over for ever, although a slow plan only demands progress", async () => {
    const { read } = Exports.prototype;
    vi.spyOn(Exports.prototype, "read").mockImplementation(function (this: Exports, slot, offset, maxBytes) {
      if (offset > 0) this.delete(slot.store);
      return read.call(this, slot, offset, maxBytes);
    });
    await expectViolation("liveness", "without progress", moving({}, { slow: { delayMs: 0, syncMs: [0] } }));
  });

  test("accepts a slow copy that outlasts the liveness bound, as long as it reaches new offsets", async () => {
    const groups = [group, { ...group, slow: { delayMs: 0, syncMs: [400] } }];
    const changes = [
      { type: "join", atMs: 890, group: 2 },
      { type: "leave", atMs: 890, group: 1 },
    ];
    const clients = [{ operations: [{ ...append("f/k", 0), value: "0.0;".padStart(800, "x") }] }];
    const more = { slow: { delayMs: 0, syncMs: [0] }, clients, workers: [], watchers: [] };
    const { violation, simulatedMs } = await runPlan(moving({ groups, changes }, more));
    expect(violation).toBeNull();
    expect(simulatedMs).toBeGreaterThan(2 * moving().limits.livenessMs);
  });

  test("refuses a plan that names an unknown group, or has whole nodes", () => {
    expect(() => moving({ first: [3] })).toThrow("shards.first[0]");
    expect(() => moving({}, { nodes: true })).toThrow("nodes cannot be used with shards");
  });

  test("has its own lines in a list of seeds, and its own replay command", () => {
    const list = "1 a\nshards 2 b\nshards paxos 3 c\npaxos 4 d";
    expect([
      parseSeedList(list),
      parseSeedList(list, "raft", "shards"),
      parseSeedList(list, "paxos", "shards"),
    ]).toEqual([[1], [2], [3]]);
    expect(replayCommand(generateShardedPlan(7, "paxos"))).toBe("npx kvraft sweep --engine paxos --shards --replay 7");
  });

  testVariants(ENGINE_NAMES)(
    "%s: generated seeds pass, and give the same run twice",
    pinned("paxos"),
    async (engine) => {
      for (const seed of engine === "raft" ? [2] : [3]) {
        const plan = checkPlan(JSON.parse(JSON.stringify(generateShardedPlan(seed, engine))));
        const { violation } = await checkPlanRun(plan, { checkDeterminism: engine === "paxos" });
        expect(violation, `replay: ${replayCommand(plan)}`).toBeNull();
      }
    },
  );

  test("finds a write that a move loses, and shrinks the plan", async () => {
    plantInCopy(({ keyspace }) => keyspace.delete(keyspace.items.get("f/k")!));
    await expectViolation("shardWrites", "g2 has f/k deleted");
    const shrunk = await shrinkPlan(moving({ scans: [0] }, { clients: [{ operations: [append("f/k", 0)] }] }), {
      maxRuns: 9,
    });
    expect(shrunk?.plan.shards?.scans).toEqual([]);
  });
});
