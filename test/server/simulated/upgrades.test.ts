// @module-tag slow

import { describe, expect, test } from "vitest";

import { KvStore } from "../../../kvraft/internal.js";
import { decode, encode } from "../../../runtime/index.js";
import { RELEASE } from "../../../server/config/release.js";
import { ENGINE_NAMES } from "../../../server/config/settings.js";
import { UserStore } from "../../../server/system-group/users.js";
import {
  CLUSTER_VERSION,
  EntryKind,
  NO_LIMITS,
  Sessions,
  TEST_CLUSTER_VERSION,
  type StateMachine,
} from "../../../service/internal.js";
import { findingsOf } from "../../../server/health/findings.js";
import { healthOf } from "../../../server/health/health.js";
import type { NodeCluster } from "../../../tools/sweep/nodes/index.js";
import { readText } from "../../harness/documents.js";
import { describeVariants } from "../../harness/runner/variants.js";
import { runNextRelease } from "../../harness/sim/next-release.js";
import { beginWithout, withNodes } from "../../harness/sim/node-story.js";

const HELD = { maxClusterVersion: CLUSTER_VERSION };
const TOO_LOW = { code: "VERSION_TOO_LOW", maybeApplied: false };

const versionsOf = (cluster: NodeCluster) => cluster.running.map((node) => node.status().clusterVersion);
const untilNewest = (cluster: NodeCluster) =>
  cluster.until(() => versionsOf(cluster).every((version) => version === TEST_CLUSTER_VERSION));
const wait = (cluster: NodeCluster) => cluster.runtime.clock.sleep(10_000);
const notesOf = async (cluster: NodeCluster) =>
  findingsOf(healthOf(await cluster.connect().status())).map(({ text }) => text);

async function restart(cluster: NodeCluster, id: number, settings = {}): Promise<void> {
  cluster.crash(id);
  await cluster.start(id, settings);
}

test("the release is the version of the package", () => {
  expect(JSON.parse(readText("package.json"))).toMatchObject({ version: RELEASE });
});

describeVariants(ENGINE_NAMES)("the cluster version, %s", (engine) => {
  const story = (tell: (cluster: NodeCluster) => Promise<void>) => () => {
    runNextRelease();
    return withNodes(tell, { settings: { engine } });
  };

  test(
    "every group of a new cluster that is held has its newest rules, with one node down",
    story(async (cluster) => {
      const names = ["a", "b", "c", "d"];
      const each = (make) => Object.fromEntries(names.map((name) => [name, make()]));
      const machine = () => ({ apply: () => 1, query: () => 1, snapshot: () => [], restore: () => {} });
      await beginWithout(cluster, 3, (id) => {
        const groups = { stateMachines: each(machine), groupSettings: each(() => ({ rules: 2 })) };
        return cluster.start(id, { ...HELD, ...groups });
      });
      await wait(cluster);
      expect(cluster.node(1).status()).toMatchObject({
        clusterVersion: CLUSTER_VERSION,
        groups: each(() => ({ rules: 2 })),
      });
    }),
  );

  test(
    "is the newest in a new cluster from its first call, with one node down",
    story(async (cluster) => {
      await beginWithout(cluster, 3);
      await cluster.connect().clerk.put("k", "v");
      expect((await cluster.leader()).status().groups["kv"]).toMatchObject({ clusterVersion: TEST_CLUSTER_VERSION });
      await untilNewest(cluster);
      const metrics = await cluster.node(1).metrics();
      expect(metrics).toContain(`\nkvraft_cluster_version ${TEST_CLUSTER_VERSION}\n`);
      expect(metrics).toContain(`\nkvraft_build_info{release="${RELEASE}"} 1\n`);
    }),
  );

  test(
    "stays while one node holds it or is down, then rises without any call, and never goes back",
    story(async (cluster) => {
      await Promise.all(cluster.ids.map((id) => cluster.start(id, HELD)));
      const { clerk } = cluster.connect();
      await clerk.put("k", "v");
      for (const id of [1, 2]) await restart(cluster, id);
      await wait(cluster);
      expect(versionsOf(cluster)).toEqual(cluster.ids.map(() => CLUSTER_VERSION));
      expect(await notesOf(cluster)).toContain(
        "node 3 holds the cluster version at 6, because of its setting maxClusterVersion",
      );
      cluster.crash(3);
      await wait(cluster);
      const groups = cluster.running.flatMap((node) => Object.values(node.status().groups));
      expect(groups.map(({ clusterVersion }) => clusterVersion)).toEqual([6, 6, 6, 6]);
      await cluster.start(3);
      await untilNewest(cluster);
      for (const node of cluster.running) await node.snapshot("kv");
      for (const id of cluster.ids) await restart(cluster, id, HELD);
      await clerk.put("k", "v");
      await untilNewest(cluster);
      expect(await notesOf(cluster)).toContainEqual(
        expect.stringContaining("node 3: maxClusterVersion 6 has no effect"),
      );
      expect(cluster.failures).toEqual([]);
    }),
  );

  test(
    "is the same in a group that is added while a node is down",
    story(async (cluster) => {
      await cluster.startAll();
      await untilNewest(cluster);
      cluster.crash(3);
      for (const id of [1, 2]) await restart(cluster, id, { groups: ["kv", "more"] });
      await cluster.node(1).clerkOf("more").put("k", "v");
      expect((await cluster.leader("more")).status().groups["more"]!.clusterVersion).toBe(TEST_CLUSTER_VERSION);
    }),
  );
});

/** Adds numbers. Version 2 can also double the sum. */
function calculator(rules: number): StateMachine<number | "double", number> {
  let sum = 0;
  return {
    apply: (command) => {
      if (command === "double" && rules < 2) throw new Error("version 1 cannot double");
      return (sum += command === "double" ? sum : command);
    },
    query: () => sum,
    snapshot: () => [encode(sum)],
    restore: ([bytes]) => void (sum = decode(bytes!) as number),
    ...(rules > 1 && { minRules: (command) => (command === "double" ? 2 : undefined) }),
  };
}

test("a custom state machine is upgraded node by node, and never gets a command that it does not know", () =>
  withNodes(async (cluster) => {
    const app = (rules: number, maxRules?: number) => ({
      stateMachines: { sum: calculator(rules) },
      groupSettings: { sum: { rules, maxRules } },
    });
    const sumOn = (id: number) => cluster.node(id).rsm<number | "double", number>("sum");
    await Promise.all(cluster.ids.map((id) => cluster.start(id, app(1))));
    await sumOn(1).submit(5);
    const message = expect.stringMatching(/needs state machine version 2, but version 1 is in force/);
    await restart(cluster, 1, app(2));
    // The leader runs the old code, which cannot recognize the command.
    await (await cluster.leader("sum")).transferLeadership("sum", 2);
    await expect(sumOn(1).submit("double")).rejects.toMatchObject({ ...TOO_LOW, message });
    // The client runs the old code, and the leader refuses.
    await (await cluster.leader("sum")).transferLeadership("sum", 1);
    await expect(sumOn(2).submit("double")).rejects.toMatchObject({ code: TOO_LOW.code, message });
    await restart(cluster, 2, app(2));
    await restart(cluster, 3, app(2, 1));
    await wait(cluster);
    await expect(sumOn(1).submit("double")).rejects.toMatchObject(TOO_LOW);
    await restart(cluster, 3, app(2));
    await cluster.until(() => cluster.running.every((node) => node.status().groups["sum"]!.rules === 2));
    expect(await sumOn(1).submit("double")).toBe(10);
    expect(await sumOn(1).submit(1)).toBe(11);
    expect(cluster.failures).toEqual([]);
  }));

test("if minRules throws for a command, only that command fails", () =>
  withNodes(
    async (cluster) => {
      const minRules = (command: number): number => (command < 0 ? (JSON.parse("{") as number) : 1);
      const node = await cluster.start(1, { stateMachines: { sum: { ...calculator(1), minRules } } });
      const calls = [1, -1, 2].map((command) => node.rsm("sum").submit(command));
      expect(await Promise.allSettled(calls)).toMatchObject([
        { value: 1 },
        { reason: { code: "INVALID_ARGUMENT", maybeApplied: false } },
        { value: 3 },
      ]);
    },
    { nodes: 1 },
  ));

test.each([
  [{ sum: { rules: 2, maxrules: 1 } }, /sum.maxrules is unknown; write maxRules/],
  [{ summ: { maxRules: 1 } }, /stateMachines has no group "summ"/],
  [{ kv: { maxRules: 1 } }, /key\/value groups follow maxClusterVersion/],
])("a hold that would be ignored is refused: %j", (groupSettings, message) =>
  withNodes(async (cluster) => {
    const starting = cluster.start(1, { stateMachines: { sum: calculator(2) }, groupSettings });
    await expect(starting).rejects.toMatchObject({ code: "CONFIG", message: expect.stringMatching(message) });
  }),
);

describe("a server stops at an unknown entry from a newer release", () => {
  const by = { rules: 1, limits: NO_LIMITS };

  test.each([
    ["write", [99, "key", "value"]],
    ["write", [6, [], [[99, "key", "value"]], []]],
    ["comparison field", [6, [["key", 9, "=", 0]], [], []]],
    ["comparison", [6, [["key", 0, ">=", 0]], [], []]],
  ])("%s in %j", (what, op) => {
    expect(() => new KvStore().apply(op as never, by)).toThrow(
      new RegExp(`unknown kind of ${what}: .*; run the release`),
    );
  });

  test("a change of users", () => {
    expect(() => new UserStore().apply([9, "web"] as never)).toThrow(/unknown kind of user change: 9; run the release/);
  });

  test("a cluster version", () => {
    const entry = [EntryKind.rules, "of cluster version 99", 99, 1] as const;
    expect(() => new Sessions(new KvStore()).apply(entry, { index: 7, term: 1 })).toThrow(
      `entry 7 needs cluster version 99, and this server supports up to ${CLUSTER_VERSION}; run the release`,
    );
  });
});
