// How the planner carries out its plans, on a model of a group whose compactions end when the test says so.

import { expect, test, vi } from "vitest";

import { SnapshotPlanner } from "../../../../server/node/space/snapshot-planner.js";
import { simulate } from "../../../../sim/index.js";
import { SEED } from "../../../harness/runner/depth.js";

const MIB = 1 << 20;

/** A lone node with an empty state, that has applied `entries` entries since its snapshot at index 1. */
function modelOf(runtime, { entries = 0, logBytes = 0, fileBytes = 0, isLeader = true }) {
  const lastIndex = 1 + entries;
  const logNoop = vi.fn<() => Promise<never>>(() => new Promise(() => {}));
  const model = { isInHurry: false, endCompaction: [] as (() => void)[], logNoop };
  const raft = {
    status: () => ({ appliedIndex: lastIndex, lastIndex, lastIncludedIndex: 1 }),
    stateSize: () => logBytes,
    members: () => ({ latest: { members: [1] } }),
    getState: () => ({ isLeader }),
  };
  const kv = {
    lastApplied: lastIndex,
    group: { slots: new Map() },
    store: { unpagedKeys: 0 },
    status: () => ({ keys: 0, bytes: 0, historyBytes: 0 }),
    access: {},
    replica: {
      state: { newCommands: entries },
      rsm: { hurrySnapshots: (isInHurry: boolean) => void (model.isInHurry = isInHurry) },
    },
  };
  const group = { kv, raft, integrity: model, failure: null, suspension: { cause: null }, snapshotBytes: 0 };
  const compact = () => new Promise<void>((resolve) => void model.endCompaction.push(resolve));
  const files = { fileBytes, compact, replay: { loading: null, keepsLog: false } };
  const keeper = { state: "ok", fitsHistory: () => true };
  const { signal } = new AbortController();
  const settings = { takesSnapshots: true, takesEarlySnapshots: true };
  const planner = new SnapshotPlanner({ group, kv, files, keeper, runtime, signal, ...settings } as never);
  return Object.assign(model, { planner, signal });
}

test("the throttle returns only when the last plan that hurries has ended", () =>
  simulate({ seed: SEED }, async (runtime) => {
    const model = modelOf(runtime, { entries: 100_000, logBytes: 5 * MIB });
    model.planner.snapshotEarlyIfDue();
    await runtime.clock.sleep(100);
    const hurries = [model.isInHurry];
    for (const end of model.endCompaction) {
      end();
      await runtime.clock.sleep(100);
      hurries.push(model.isInHurry);
    }
    expect(hurries).toEqual([true, true, false]);
  }));

test("early snapshots on disk begin at least 200 ms apart", () =>
  simulate({ seed: SEED }, async (runtime) => {
    const model = modelOf(runtime, { entries: 100_000 });
    for (let ms = 0; ms < 1000; ms += 10, await runtime.clock.sleep(10)) {
      model.planner.snapshotEarlyIfDue();
      model.endCompaction.at(-1)?.();
    }
    expect(model.endCompaction).toHaveLength(5);
  }));

test.each([true, false])("oversized files wait a second for a no-op that hangs (the node leads: %s)", (isLeader) =>
  simulate({ seed: SEED }, async (runtime) => {
    const model = modelOf(runtime, { fileBytes: 50 * MIB, isLeader });
    await model.planner.shrinkIfOversized(model.signal);
    await runtime.clock.sleep(5000);
    void model.planner.shrinkIfOversized(model.signal);
    await runtime.clock.sleep(900);
    expect([model.logNoop.mock.calls.length, model.endCompaction.length]).toEqual([1, 0]);
    await runtime.clock.sleep(200);
    expect([model.endCompaction.length, model.isInHurry]).toEqual([1, false]);
  }),
);
