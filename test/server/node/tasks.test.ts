import { expect, onTestFinished, test, vi } from "vitest";

import { Replica } from "../../../etcd/replica.js";
import { KvraftError, onAbort } from "../../../runtime/index.js";
import { startTask, type Task } from "../../../server/node/tasks.js";
import { Comparer } from "../../../server/node/group/comparer.js";
import { GroupStarts } from "../../../server/node/membership/group-starts.js";
import { GroupSpace } from "../../../server/node/space/group-space.js";
import { SpaceKeeper } from "../../../server/node/space/keeper.js";
import { simulate } from "../../../sim/index.js";
import { silentLogger, singleFlight } from "../../../transport/index.js";
import { SEED } from "../../harness/runner/depth.js";
import { socketlessEtcd } from "../../harness/sim/etcd-ports.js";
import { withNodes } from "../../harness/sim/node-story.js";

/** Returns what a task logs on a node that closes after 250 ms. */
function logOf(task: Omit<Task, "name">): Promise<string[]> {
  return simulate({ seed: SEED }, async (runtime) => {
    const lines: string[] = [];
    const at = (level: string) => (_: object, message: string) => lines.push(`${level}: ${message}`);
    const logger = { ...silentLogger, warn: at("warn"), error: at("error") };
    const closing = new AbortController();
    startTask({ name: "the task", ...task }, { runtime, logger, shutdown: closing.signal });
    await runtime.clock.sleep(250);
    closing.abort();
    await runtime.clock.sleep(1000);
    return lines;
  });
}

const BUG = new TypeError("a bug");
function throwBug(): never {
  throw BUG;
}

test("a foreseen error is a warning, and any other an error", async () => {
  const run = () => Promise.reject(new KvraftError("TIMEOUT", "too late"));
  expect(await logOf({ run })).toEqual(["warn: the task has failed"]);
  expect(await logOf({ run: throwBug })).toEqual(["error: the task has failed"]);
});

test("a periodic task outlives its errors, ends with the node, and is off at an interval of 0", async () => {
  const run = vi.fn<() => void>(throwBug);
  expect(await logOf({ run, everyMs: 100 })).toHaveLength(2);
  expect(await logOf({ run, everyMs: 0 })).toEqual([]);
  expect(run).toHaveBeenCalledTimes(2);
});

test("the node gets the error of a task that it cannot do without", async () => {
  const onFatal = vi.fn<() => void>();
  expect(await logOf({ run: throwBug, onFatal })).toEqual([]);
  expect(onFatal.mock.calls).toEqual([[BUG]]);
});

test("an error after the node has begun to close is dropped", async () => {
  const onFatal = vi.fn<() => void>();
  const run = (signal: AbortSignal) => new Promise((_, reject) => onAbort(signal, () => reject(BUG)));
  expect(await logOf({ run })).toEqual([]);
  await logOf({ run, onFatal });
  expect(onFatal).not.toHaveBeenCalled();
});

test("a reaction runs once at a time for each key, again after a failure, and reports only unforeseen errors", async () => {
  const report = vi.fn<() => void>();
  const start = singleFlight<number>(report);
  const attempt = vi.fn<() => Promise<void>>().mockRejectedValue(new KvraftError("TIMEOUT", "too late"));
  await simulate({ seed: SEED }, async ({ clock }) => {
    for (const key of [1, 1, 2]) start(key, attempt);
    await clock.sleep(1);
    start(1, () => Promise.reject(BUG));
    await clock.sleep(1);
  });
  expect(attempt).toHaveBeenCalledTimes(2);
  expect(report.mock.calls).toEqual([[BUG]]);
});

test("a node logs a bug in each of its loops, and goes on serving", async () => {
  onTestFinished(() => void vi.restoreAllMocks());
  vi.spyOn(Comparer.prototype, "schedule").mockImplementationOnce(throwBug);
  vi.spyOn(Replica.prototype, "warmUp").mockRejectedValueOnce(BUG);
  vi.spyOn(Replica.prototype, "whenReadable").mockRejectedValueOnce(BUG);
  vi.spyOn(GroupStarts.prototype, "check").mockRejectedValueOnce(BUG);
  const errors: string[] = [];
  const error = vi.fn<(fields: object, message: string) => void>((_, message) => void errors.push(message));
  const logger = { ...silentLogger, error };
  await withNodes(
    async (cluster) => {
      await cluster.start(1, { ...socketlessEtcd(() => {}), historyRetention: "10s", logger });
      await cluster.runtime.clock.sleep(1000);
      await cluster.connect().clerk.put("k", "v");
    },
    { nodes: 1 },
  );
  expect(errors.toSorted()).toEqual([
    "automatic compaction has failed",
    "beginning a group has failed",
    "comparing the replicas of group kv has failed",
    "warming up the etcd port has failed",
  ]);
  for (const [fields] of error.mock.calls) expect(fields).toEqual({ err: BUG });
});

test.each([
  [BUG, ["logging a no-op entry has failed", "compacting a log early has failed"]],
  [new KvraftError("TIMEOUT", "too late"), []],
])("an early compaction reports only unforeseen errors, once each: %s", async (cause, expected) => {
  const lines: string[] = [];
  const log = (_: object, message: string) => void lines.push(message);
  const logger = { ...silentLogger, warn: log, error: log };
  const fail = vi.fn<() => Promise<never>>().mockRejectedValue(cause);
  const service = { lastApplied: 0, rsm: { isRestoring: false } };
  const raft = { stateSize: () => 0, status: () => ({ lastIndex: 0 }) };
  const group = { name: "kv", kv: null, raft, service, integrity: { logNoop: fail }, snapshot: fail };
  const storage = { closedIndex: 3, health: {}, stats: () => ({ logBytes: 2 ** 30, snapshotBytes: 0, busyBytes: 0 }) };
  const reserve = { bytes: 2 ** 30, freeBytes: async () => 0, fill: async () => {} };
  await simulate({ seed: SEED }, async ({ clock }) => {
    const keeper = new SpaceKeeper({ reserve, clock, logger, demand: () => 0, onChange: () => {} } as never);
    const space = new GroupSpace(group as never, storage as never, true, clock, logger, {
      loading: null,
      keepsLog: false,
    } as never);
    vi.spyOn(space, "mayFree").mockReturnValue(false).mockReturnValueOnce(true);
    keeper.groups.push(space);
    keeper.start();
    await clock.sleep(5000);
    keeper.stop();
  });
  expect(fail).toHaveBeenCalledTimes(4);
  expect(lines.toSorted()).toEqual(expected.toSorted());
});
