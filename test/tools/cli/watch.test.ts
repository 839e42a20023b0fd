import { expect, test } from "vitest";

import type { GroupStatus, NodeStatus } from "../../../server/index.js";
import { loadBetween, transferCommand, viewOf } from "../../../server/health/rates.js";
import { LATENCY_STEPS_MS } from "../../../server/protocol/latency.js";
import type { Sample } from "../../../server/protocol/status.js";
import { plots, wrapped } from "../../../tools/cli/cluster/live-status.js";
import { describe as tableOf } from "../../../tools/cli/cluster/status-table.js";

/** Builds a sample of node `id` whose write latency histogram is `counts`. */
function sample(id: number, group: Partial<GroupStatus>, counts: Record<number, number> = {}, pid = 1): Sample {
  const latencies = [...LATENCY_STEPS_MS, Infinity].map((step) => counts[step] ?? 0);
  const writes = { operations: latencies.reduce((sum, count) => sum + count), latencies };
  const membersInEffect = { generation: 0, members: [] };
  const kv = {
    failure: null,
    clusterVersion: 6,
    membersInEffect,
    role: "follower",
    term: 2,
    commitIndex: 9,
    appliedIndex: 9,
    ...group,
  };
  const status = {
    pid,
    engine: "raft",
    release: "0.14.0",
    freeDiskBytes: null,
    queuedBytes: 0,
    uptimeMs: 1,
    groups: { kv: { ...kv, answered: { writes, reads: writes } } },
  };
  return { id, address: `h:${id}`, status: status as unknown as NodeStatus, error: null };
}
const away: Sample = { id: 3, address: "h:3", status: null, error: "no connection" };
const writes = { group: "kv", kind: "writes", seconds: 2 } as const;

test("shows the leader, and how far each node lags", () => {
  const old = sample(1, { role: "leader", term: 1, commitIndex: 5, appliedIndex: 5 });
  const view = viewOf([old, sample(2, { role: "leader" }), away], "kv");
  expect(view).toMatchObject({ leader: 2, term: 2 });
  expect(view.nodes.map(({ lag, trouble }) => [lag, trouble])).toEqual([
    [4, null],
    [0, null],
    [null, "no connection"],
  ]);
  expect(transferCommand([old, away], "kv")).toBe("npx kvraft transfer --nodes 1=h:1,3=h:3");
});

test("throughput and latencies between two samples", () => {
  const before = [sample(1, {}, { 1: 100 }), sample(2, {}, { 1: 50 }), away];
  const after = [sample(1, {}, { 1: 198, 100: 2 }), sample(2, {}, { 1: 10 }, 7), sample(3, {}, { 1: 1000 })];
  // Node 2 has restarted. Node 3 was unreachable, so the period that its counters cover is unknown.
  const load = loadBetween(before, after, writes);
  expect(load.perSecond).toBe((100 + 10) / 2);
  expect(load.p50Ms).toBeGreaterThan(0.5);
  expect(load.p50Ms).toBeLessThanOrEqual(1);
  expect(load.p99Ms).toBeGreaterThan(50);
  expect(loadBetween(after, after, writes)).toEqual({ perSecond: 0, p50Ms: null, p99Ms: null });
  // Samples are paired by id, because the members may change in between.
  expect(loadBetween(before, [sample(2, {}, { 1: 60 })], writes).perSecond).toBe(10 / 2);
});

test("the plots fit into the terminal, the newest value at the right", () => {
  const at = (perSecond: number) => ({ perSecond, p50Ms: null, p99Ms: perSecond === 0 ? null : 1 });
  const moments = [0, 5, 10].map((value) => ({ writes: at(value), reads: at(0), lag: 0 }));
  expect(plots(moments, 80)[0]).toBe("writes/s           10  ▁▅█");
  expect(plots(moments, 25)[0]).toBe("writes/s           10  ▅█");
  expect(plots(moments, 10)[0]).toBe("writes/s           10  ");
});

test("the table omits columns if the terminal is too narrow", () => {
  const group = { leader: 1, firstIndex: 1, lastIndex: 9, logBytes: 8, snapshotIndex: 0, disk: null, store: null };
  const samples = [sample(1, group), sample(2, group)];
  expect(tableOf(samples)).toMatch(
    /^node +address .* snapshot +disk +queue +release +version +keys +full +free disk +history$/m,
  );
  const narrow = tableOf(samples, 80).split("\n");
  expect(narrow[0]).toMatch(/^node +group +role .*release +version +keys +full +free disk +history$/);
  expect(Math.max(...narrow.map(({ length }) => length))).toBeLessThanOrEqual(80);
});

test("a long advice continues on indented lines that fit the screen", () => {
  expect(wrapped("  node 2 is down: start it", 26)).toEqual(["  node 2 is down: start it"]);
  expect(wrapped("  node 2 is down: start it, or replace it", 20)).toEqual([
    "  node 2 is",
    "    down: start it,",
    "    or replace it",
  ]);
});
