// @module-tag slow

// What clients, nodes and `kvraft status` say when nodes from before a restore run beside the restored ones.

import { describe, expect, onTestFinished, test, vi } from "vitest";

import { findingsOf } from "../../../../server/health/findings.js";
import { checkReadiness } from "../../../../server/health/readiness.js";
import { Peers } from "../../../../server/node/peers/peers.js";
import { SplitWatch } from "../../../../server/node/peers/split-watch.js";
import { AddressKeeper } from "../../../../server/node/shards/address-keeper.js";
import { Diagnoser } from "../../../../tools/cli/cluster/status-report.js";
import { beginWithMajority } from "../../../harness/old-founders.js";
import { collect } from "../../../harness/sim/restores.js";
import { restoreStory, type RestorableNodes } from "../../../harness/sim/sharded-backups.js";
import { ALL_SHARDS, folderIn, SHARDS } from "../../../harness/sim/sharded-nodes.js";

const SPLIT = "the cluster is split by a restore";
const OLD = [1, 2, 3];

/** Returns a client, and the warnings of a split that it logs. */
function connect(nodes: RestorableNodes, ids: readonly number[], options = {}) {
  const warnings: string[] = [];
  const nothing = () => {};
  const warn = (_: object, text: string) => void (text.includes(SPLIT) && warnings.push(text));
  const client = nodes.connect(ids, { logger: { debug: nothing, info: nothing, warn, error: nothing }, ...options });
  return { client, warnings };
}

async function diagnosisOf(nodes: RestorableNodes, client) {
  const { clock } = nodes.machines.runtime;
  const diagnoser = new Diagnoser({ client, group: "kv", limits: { timeoutMs: 1000 } }, clock);
  const diagnosis = await diagnoser.diagnose(await checkReadiness(() => client.status(), clock));
  await diagnoser.close();
  return diagnosis;
}

/** Starts nodes 1 to 3, and returns their backup. */
async function startOld(nodes: RestorableNodes): Promise<Uint8Array> {
  await nodes.start(OLD);
  await using client = nodes.connect(OLD);
  await client.clerk.put("stock", "old");
  await nodes.sleep(3000);
  return Buffer.concat(await collect(client.backup()));
}

/** Restores the machines `ids` while nodes 1 to 3 are off. */
async function loseAndRestore(nodes: RestorableNodes, ids: readonly number[]): Promise<void> {
  const backup = await startOld(nodes);
  await nodes.stop(...OLD);
  await (await nodes.restore(backup, { map: ids })).startAll();
  await using client = nodes.connect(ids);
  await client.clerk.put("stock", "restored");
}

/** Starts old nodes that do not give way to the restored ones, as if they had not reached those at their start. */
async function bootOld(nodes: RestorableNodes, ids: readonly number[]): Promise<void> {
  const probe = vi.spyOn(Peers.prototype, "probeRefusing").mockResolvedValue([]);
  onTestFinished(() => probe.mockRestore());
  await nodes.start(ids, { nodes: OLD.map((id) => nodes.machines.addressOf(id)) });
  await nodes.sleep(20_000);
}

const sides = (nodes: RestorableNodes, restored: readonly number[], old: readonly number[]): string =>
  `restored nodes run at ${nodes.addresses(restored).join(",")}, and nodes from before that restore at ${nodes.addresses(old).join(",")}; both sides may have writes`;
const reporters = ({ machines }: RestorableNodes): number[] =>
  machines.running.flatMap((node) => (node.status().split ? node.id : []));
const logged = ({ log }: RestorableNodes): string[] => log.filter((line) => line.includes(SPLIT));

describe("the lost majority returns", () => {
  test(
    "each client that has a side warns once",
    restoreStory(async (nodes) => {
      await loseAndRestore(nodes, [1]);
      const running = connect(nodes, OLD);
      await running.client.clerk.get("stock");
      await bootOld(nodes, [2, 3]);
      const oneSided = connect(nodes, [2, 3]);
      const all = [running, oneSided];
      const values = await Promise.all(all.map(({ client }) => client.clerk.get("stock")));
      expect(values).toEqual(["restored", "old"]);
      expect(oneSided.warnings).toEqual([expect.stringContaining(sides(nodes, [1], [2, 3]))]);

      await nodes.stop(2);
      await bootOld(nodes, [2]);
      expect(all.map(({ warnings }) => warnings.length)).toEqual([1, 1]);
      expect(oneSided.warnings[0]).toMatch(/delete nothing.*"Old nodes have returned"/);
      expect(running.warnings[0]).toContain(`This client uses the side of ${nodes.addresses([1]).join(",")}.`);
    }),
  );

  test(
    "the nodes of both sides log it, and report it until the other side has stopped",
    restoreStory(async (nodes) => {
      await loseAndRestore(nodes, [1]);
      await bootOld(nodes, [2, 3]);
      expect(reporters(nodes)).toEqual(OLD);
      for (const id of OLD) {
        expect(logged(nodes).findLast((line) => line.startsWith(`${id}: `))).toContain(sides(nodes, [1], [2, 3]));
      }
      const lines = logged(nodes).length;
      await nodes.sleep(60_000);
      expect([reporters(nodes), logged(nodes).length]).toEqual([OLD, lines]);

      await nodes.stop(2, 3);
      await nodes.sleep(20_000);
      expect(reporters(nodes)).toEqual([]);
      expect(nodes.log.filter((line) => line.includes("no longer reaches this node"))).toHaveLength(1);
    }),
  );

  test.for([
    { returned: [2, 3], asked: [2] },
    { returned: [2, 3], asked: [1] },
    { returned: [2], asked: [2] },
  ])("status names both sides, and gives no other advice: %j", ({ returned, asked }) =>
    restoreStory(async (nodes) => {
      await loseAndRestore(nodes, [1]);
      await bootOld(nodes, returned);
      const { findings, verdict } = await diagnosisOf(nodes, nodes.connect(asked));
      expect(findings[0]).toEqual({
        severity: "error",
        text: expect.stringContaining(sides(nodes, [1], returned)),
        advice: expect.stringMatching(/^delete nothing/),
      });
      expect([verdict, findings.slice(1).flatMap(({ advice }) => advice ?? [])]).toEqual([SPLIT, []]);
    })(),
  );

  test(
    "a client alone notices it if the restored nodes have new addresses",
    restoreStory(async (nodes) => {
      await loseAndRestore(nodes, [4]);
      await bootOld(nodes, [2, 3]);
      await expect(nodes.connect([2, 3, 4]).status()).rejects.toThrow(sides(nodes, [4], [2, 3]));
      expect(reporters(nodes)).toEqual([]);
    }),
  );

  test.for([[[2, 3]], [[2]]])("status notices it through old nodes %j that report no split", ([returned]) =>
    restoreStory(async (nodes) => {
      const check = vi.spyOn(SplitWatch.prototype, "check").mockResolvedValue();
      onTestFinished(() => check.mockRestore());
      await loseAndRestore(nodes, [1]);
      await bootOld(nodes, returned);
      const { findings } = await diagnosisOf(nodes, nodes.connect(returned));
      expect(findings[0].text).toContain(sides(nodes, [1], returned));
      expect(findings.slice(1).flatMap(({ advice }) => advice ?? [])).toEqual([]);
    })(),
  );

  test(
    "a client notices a restored node that has another id than its address names",
    restoreStory(async (nodes) => {
      await loseAndRestore(nodes, [4]);
      await bootOld(nodes, [2, 3]);
      const { machines } = nodes;
      const seeds = [{ ...machines.addressOf(4), id: 1 }, machines.addressOf(2), machines.addressOf(3)];
      const { client, warnings } = connect(nodes, [], { nodes: seeds });
      expect(await client.clerk.get("stock")).toBe("old");
      await nodes.sleep(5000);
      expect(warnings).toEqual([expect.stringContaining(sides(nodes, [4], [2, 3]))]);
    }),
  );

  test(
    "a client that has stayed with the old side warns when the restored node starts",
    restoreStory(async (nodes) => {
      const backup = await startOld(nodes);
      const { client, warnings } = connect(nodes, [...OLD, 4]);
      await client.ready();
      await nodes.sleep(3000);
      await (await nodes.restore(backup, { map: [4] })).startAll();
      await nodes.sleep(5000);
      expect(warnings).toEqual([expect.stringContaining(SPLIT)]);
    }),
  );

  test(
    "a client that moves to the restored node warns of an old node that was left running",
    restoreStory(async (nodes) => {
      const backup = await startOld(nodes);
      const { client, warnings } = connect(nodes, [3, 4]);
      await client.ready();
      await nodes.stop(1, 2);
      await nodes.sleep(10_000);
      await (await nodes.restore(backup, { map: [4] })).startAll();
      await nodes.sleep(5000);
      expect(warnings).toEqual([expect.stringContaining(sides(nodes, [4], [3]))]);
      expect(warnings[0]).toContain(`uses the side of ${nodes.addresses([4])[0]}.`);
    }),
  );

  test(
    "in a sharded store, a client warns once for all groups, and status names each group",
    restoreStory(async (nodes) => {
      const layout = { map: [7], east: [1, 2, 3], west: [4, 5, 6] };
      await Promise.all(Object.values(layout).map((ids) => nodes.start(ids)));
      const first = nodes.connect([7]);
      await first.shards.init({ count: SHARDS });
      for (const name of ["east", "west"]) await first.shards.join(name, nodes.addresses(layout[name]));
      await nodes.sleep(3000);
      const backup = Buffer.concat(await collect(first.backup()));
      await first.close();
      await nodes.stop(1, 2, 3, 4, 5, 6, 7);
      await (await nodes.restore(backup, { map: [7], east: [1], west: [4] })).startAll();
      await nodes.start([5, 6], { nodes: layout.west.map((id) => nodes.machines.addressOf(id)) });
      await bootOld(nodes, [2, 3]);

      const { findings } = await diagnosisOf(nodes, nodes.connect([7]));
      expect(findings.map(({ text }) => text)).toEqual([
        expect.stringContaining(`shard group east: ${SPLIT}: ${sides(nodes, [1], [2, 3])}`),
        expect.stringContaining(`shard group west: ${SPLIT}: ${sides(nodes, [4], [5, 6])}`),
      ]);

      // The old map has the addresses of both sides of each group, until its leader replaces them with those of one.
      const keeper = vi.spyOn(AddressKeeper.prototype, "run").mockResolvedValue();
      onTestFinished(() => keeper.mockRestore());
      await nodes.stop(7);
      await nodes.start([7]);
      const { client, warnings } = connect(nodes, [7]);
      await Promise.allSettled(
        ALL_SHARDS.map((shard) => client.clerk.get(`${folderIn(shard)}/k`, { timeoutMs: 3000 })),
      );
      await nodes.sleep(3000);
      expect(warnings).toHaveLength(1);
    }),
  );
});

describe("there is no alarm", () => {
  async function expectSilence(nodes: RestorableNodes, ...clients: ReturnType<typeof connect>[]): Promise<void> {
    await nodes.sleep(20_000);
    expect([reporters(nodes), logged(nodes), clients.flatMap(({ warnings }) => warnings)]).toEqual([[], [], []]);
    for (const { client } of clients) {
      const health = await checkReadiness(() => client.status(), nodes.machines.runtime.clock);
      expect(findingsOf(health).filter(({ text }) => text.includes(SPLIT))).toEqual([]);
    }
  }

  test.for([false, true])("for a copy at other addresses (trial: %s)", (trial) =>
    restoreStory(async (nodes) => {
      const backup = await startOld(nodes);
      const live = connect(nodes, OLD);
      await (await nodes.restore(backup, { map: [4, 5] }, { trial })).startAll();
      await expectSilence(nodes, live, connect(nodes, OLD), connect(nodes, [4, 5]));
    })(),
  );

  test(
    "for a trial at a member's address",
    restoreStory(async (nodes) => {
      const backup = await startOld(nodes);
      await nodes.stop(1);
      await (await nodes.restore(backup, { map: [1] }, { trial: true })).startAll();
      await expectSilence(nodes, connect(nodes, OLD));
    }),
  );

  test(
    "for a copy on the machine of a removed member",
    restoreStory(async (nodes) => {
      const backup = await startOld(nodes);
      const live = connect(nodes, OLD);
      await live.client.ready();
      await nodes.stop(3);
      await live.client.members.remove(3);
      await (await nodes.restore(backup, { map: [3] })).startAll();
      await expectSilence(nodes, live);
    }),
  );

  test.for([[OLD], [[4, 5, 6]]])("after a full restore on %j, while old connections still look open", ([ids]) =>
    restoreStory(async (nodes) => {
      const backup = await startOld(nodes);
      const running = connect(nodes, [1, 2, 3, 4, 5, 6]);
      await running.client.clerk.get("stock");
      await nodes.sleep(2000);
      for (const id of OLD) nodes.machines.crash(id, /* power */ true);
      await (await nodes.restore(backup, { map: ids })).startAll();
      await expectSilence(nodes, running, connect(nodes, ids));
    })(),
  );

  test(
    "if empty nodes have begun a cluster beside a restored one",
    restoreStory(async (nodes) => {
      const backup = await startOld(nodes);
      await beginWithMajority(nodes.machines, [5, 6], { nodes: [4, 5, 6].map((id) => nodes.machines.addressOf(id)) });
      await nodes.sleep(5000);
      await (await nodes.restore(backup, { map: [4] })).startAll();
      await expectSilence(nodes, connect(nodes, [4]));
    }),
  );
});
