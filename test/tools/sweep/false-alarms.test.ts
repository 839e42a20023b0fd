// Correct runs that the sweep's own code could mistake for failures. Each test gives one part of the sweep a stand-in
// for the cluster.

import { describe, expect, test } from "vitest";

import { CLUSTER_VERSION, EntryKind, TEST_CLUSTER_VERSION } from "../../../service/internal.js";
import { simulate } from "../../../sim/index.js";
import { hideLeader } from "../../../tools/sweep/cluster/hidden-leader.js";
import { leftOver } from "../../../tools/sweep/cluster/left-over.js";
import { SimulatedCluster } from "../../../tools/sweep/cluster/simulated-cluster.js";
import { Upgrades } from "../../../tools/sweep/cluster/upgrades.js";
import { Budget } from "../../../tools/sweep/coverage/budget.js";
import { leaveGroup } from "../../../tools/sweep/fleet/steps/shards.js";
import { Watching } from "../../../tools/sweep/workload/watching.js";
import { SEED } from "../../harness/runner/depth.js";

test("a watcher that is stopped during a break does not watch again", () =>
  simulate({ seed: SEED }, async ({ clock }) => {
    let watches = 0;
    const clerk = { watch: () => (watches++, (async function* () {})()) };
    const all = {
      clock,
      modelOf: () => ({ store: { revision: 0 } }),
      hurried: new Promise(() => {}),
      isCalm: () => false,
    };
    const pause = { afterMs: 10, awayMs: 100, dies: false };
    const watcher = new Watching(all, "watcher", { prefix: "", breaks: [pause, pause] }, { clerk, clock, boot: 1 });

    const running = watcher.run();
    await clock.sleep(50);
    watcher.stop();
    await running;
    expect(watches).toBe(1);
  }));

test.each([
  { healed: [0], cuts: 0 },
  { healed: [0, 1], cuts: 2 },
])("hiding the leader of the healed servers $healed cuts $cuts links", ({ healed, cuts }) => {
  let count = 0;
  const host = { linkTo: () => ({ cut: () => count++ }) };
  const clock = { setTimeout() {} };
  hideLeader({ clock, core: { servers: healed }, program: { clientHosts: [host] }, leader: () => ({ host }) });
  expect(count).toBe(cuts);
});

test.each([false, true])("a server has converged only if it is not restoring a snapshot: %s", (isRestoring) => {
  const kv = { replica: { rsm: { isRestoring } }, raft: { status: () => ({ appliedIndex: 7, commitIndex: 7 }) } };
  const sim = { core: { servers: [0] }, cluster: { machine: () => ({ kv }) } };
  expect(Reflect.get(SimulatedCluster.prototype, "hasConverged", sim)).toBe(!isRestoring);
});

test("the operator retires a group that has left only once no command runs on it", () =>
  simulate({ seed: SEED }, async ({ clock, random }) => {
    const retired: string[] = [];
    const store = { home: {}, sites: [], shardMap: {} };
    const site = { name: "g", store, members: ["node"], commands: 1 };
    const fleet = {
      command: async () => {},
      async until(_: string, problem: () => string | null) {
        while (problem() !== null) await clock.sleep(10);
      },
      pool: { stop() {}, retire: (member: string) => retired.push(member) },
    };

    const left = leaveGroup.run(site, { fleet, random, involved: [] });
    await clock.sleep(100);
    expect(retired).toEqual([]);
    site.commands = 0;
    await left;
    expect(retired).toEqual(["node"]);
  }));

describe("the leak check", () => {
  const SNAPSHOT_BYTES = 10_000;

  function problemOf({ health = "ok", snapshotFiles = ["a"], logBytes = 0, faults = [] }): string | null {
    const status = () => ({ bytes: 0, keys: 0, leases: 0, pendingBytes: 0, pendingEntries: 0, watchers: 0 });
    const kv = { status, raft: { stateSize: () => logBytes } };
    const storage = { stats: () => ({ health, snapshotBytes: SNAPSHOT_BYTES, snapshotIndex: 1 }) };
    const machine = { number: 0, host: { handling: [] }, kv, snapshotFiles, storage };
    return leftOver([machine], { clients: [], faults, kv: { maxRaftState: 1000 } });
  }

  test("accepts an old snapshot only on a disk that has failed", () => {
    expect(problemOf({ snapshotFiles: ["a", "b"], health: "failed" })).toBeNull();
    expect(problemOf({ snapshotFiles: ["a", "b"] })).toBe("server 0 has kept a and b");
  });

  test("accepts entries that are retained for a lagging server only in a run with faults", () => {
    const logBytes = 2 * SNAPSHOT_BYTES;
    expect(problemOf({ logBytes, faults: [{ kind: "crash" }] })).toBeNull();
    expect(problemOf({ logBytes })).toContain("has a log of 20000 bytes");
  });
});

describe("the budget of a run", () => {
  /** Plays one call, answered at `replyMs`, and then an election. */
  function violationsOf(limits: object, { isElecting = false, replyMs = 0, messages = 0 }): string[] {
    const violations: string[] = [];
    const coverage = { elections: 1, handOvers: 0, isElecting };
    const budget = new Budget({ limits, raft: {}, servers: 3 }, coverage, (rule) => violations.push(rule));
    budget.invoked({ id: 1, atMs: 0, operation: { kind: "get", key: "k" } });
    for (let i = 0; i < messages; i++) for (const each of budget.observers) each.sent?.({ message: {} });
    budget.returned({ id: 1, atMs: replyMs, end: { type: "ok", f: "get" } });
    coverage.elections++;
    budget.judge(replyMs);
    return violations;
  }

  test("does not count an election that was under way at the first reply", () => {
    expect(violationsOf({ elections: 0 }, { isElecting: true })).toEqual([]);
    expect(violationsOf({ elections: 0 }, { isElecting: false })).toEqual(["elections"]);
  });

  test("does not count the messages of the search for the first leader", () => {
    expect(violationsOf({ messagesPerOperation: 10 }, { messages: 60, replyMs: 1000 })).toEqual([]);
    expect(violationsOf({ messagesPerOperation: 10 }, { messages: 60, replyMs: 10 })).toEqual(["messages"]);
  });
});

describe("the check of an upgrade", () => {
  const versionEntry = (version: number) => [EntryKind.rules, `of cluster version ${version}`, version, 1];
  const command = [EntryKind.plain, []];

  /** Applies the entries while server 2 of three is not upgraded, and returns the violations. */
  function violationsOf(members: readonly number[], ...entries: unknown[]): string[] {
    const violations: string[] = [];
    const kv = { raft: { members: () => ({ committed: { members: members.map((id) => ({ id })) } }) } };
    const versions = [TEST_CLUSTER_VERSION, TEST_CLUSTER_VERSION, CLUSTER_VERSION];
    const machines = versions.map((maxClusterVersion, number) => ({ number, maxClusterVersion, kv }));
    const upgrades = new Upgrades({
      clock: { setTimeout() {} },
      cluster: { machines, machine: (server: number) => machines[server] },
      hub: { add() {} },
      plan: { upgrades: [{ server: 2, atMs: 1000 }] },
      fail: (_: string, message: string) => violations.push(message),
    });
    for (const server of machines.keys()) upgrades.started({ server, stored: { snapshot: null, entries: [[]] } });
    for (const [i, entry] of entries.entries()) upgrades.applied({ server: 0, index: i + 1, entry });
    return violations;
  }

  test("lets the version rise only once the old server is removed", () => {
    expect(violationsOf([0, 1], versionEntry(TEST_CLUSTER_VERSION))).toEqual([]);
    expect(violationsOf([0, 1, 2], versionEntry(TEST_CLUSTER_VERSION))).toEqual([
      "entry 1 begins version 7, but server 2 supports only 6",
    ]);
  });

  test("accepts a command only from version 6 on", () => {
    expect(violationsOf([0, 1, 2], versionEntry(6), command)).toEqual([]);
    expect(violationsOf([0, 1, 2], versionEntry(5), command)).toEqual(["entry 2 is a command of version 5"]);
  });
});
