// @module-tag slow

// Replicas whose states differ, although all their files have the right checksums.

import { expect, test } from "vitest";

import { Internal } from "../../../../../runtime/index.js";
import { ENGINE_NAMES } from "../../../../../server/config/settings.js";
import { notReady } from "../../../../../server/protocol/status.js";
import type { NodeCluster } from "../../../../../tools/sweep/nodes/index.js";
import { CLUSTER_VERSION } from "../../../../../service/versions.js";
import { corruptItem } from "../../../../harness/corrupt-item.js";
import { describeVariants, pinned } from "../../../../harness/runner/variants.js";
import { kvOf, listener, withNodes } from "../../../../harness/sim/node-story.js";
import { Pool } from "../../../../harness/sim/pool.js";

const RIGHT = "balance=1000";

/** Changes a value in the memory of one node, as a bad memory cell would. */
function corrupt(net: NodeCluster, id: number, value = "balance=9000"): void {
  corruptItem(net.node(id).groupOf("kv").kv!.store, "account", { value });
}

const valueOn = (net: NodeCluster, id: number) => net.node(id).groupOf("kv").kv!.store.query("account")?.[0];
const filesOf = (net: NodeCluster, id: number) => net.machine(id).disk.names(`/data/node-${id}/kv`);
const isRepaired = (net: NodeCluster, id: number) =>
  kvOf(net, id).rebuilds > 0 && !kvOf(net, id).isRebuilding && !filesOf(net, id).includes("diverged");
const outcomesOf = ({ replicas }, group = "kv") =>
  replicas.flatMap((each) => (each.group === group ? each.outcome : []));

/** Starts the nodes, with node 1 as the leader of a store with one key. */
async function begin(net: NodeCluster) {
  await net.startAll();
  const client = net.connect();
  await client.clerk.put("account", RIGHT);
  await client.transferLeadership(1);
  await net.until(() => net.running.every((node) => valueOn(net, node.id) === RIGHT));
  await net.until(() => net.running.every((node) => node.status().clusterVersion === CLUSTER_VERSION));
  return client;
}

/** Lets a node miss so much that it catches up from the leader's snapshot. */
async function refill(net: NodeCluster, client, id: number): Promise<void> {
  const leader = (await net.leader()).id;
  net.crash(id);
  await net.runtime.clock.sleep(3000);
  await client.clerk.put("missed", "");
  await net.runtime.clock.sleep(500);
  // After a restart, a node has no entries from before its snapshot.
  for (const node of net.running) await node.snapshot("kv");
  await net.runtime.clock.sleep(500);
  net.crash(leader);
  await net.start(leader);
  await client.clerk.put("restarted", "");
  await client.transferLeadership(leader);
  await net.start(id);
  await net.runtime.clock.sleep(3000);
  expect(sourcesOf(net, id)).not.toEqual([]);
}

const sourcesOf = (net: NodeCluster, id: number) =>
  filesOf(net, id)
    .filter((name) => name.startsWith("copy-of-"))
    .sort();

describeVariants(ENGINE_NAMES)("%s: a copy", (engine) => {
  const settings = { engine };

  test("and its wrong source do not outvote the right replica, also after a power loss", () =>
    withNodes(
      async (net) => {
        const client = await begin(net);
        corrupt(net, 1, "balance=9000");
        await refill(net, client, 2);
        for (let round = 0; round < 2; round++) {
          const verification = await client.verify();
          expect(outcomesOf(verification)).toEqual(Array(3).fill("conflict"));
          expect(verification.replicas.filter(({ isCopy }) => isCopy)).toMatchObject([{ node: 2, group: "kv" }]);
          expect(net.ids.map((id) => valueOn(net, id))).toEqual(["balance=9000", "balance=9000", RIGHT]);
          for (const id of net.ids) net.crash(id, true);
          await net.startAll();
          await client.clerk.put("round", String(round));
        }
      },
      { settings },
    ));

  test("counts beside a replica that is not its source", () =>
    withNodes(
      async (net) => {
        const client = await begin(net);
        await refill(net, client, 2);
        corrupt(net, 1);
        expect(outcomesOf(await client.verify())).toEqual(["differs", "agrees", "agrees"]);
        await net.until(() => isRepaired(net, 1));
        expect(net.node(1).groupOf("kv").integrity.isConfirmed).toBe(false);
        await net.until(() => net.ids.every((id) => sourcesOf(net, id).length === 0));
      },
      { settings },
    ));

  test("inherits the sources of its source, and is independent once all voters agree", () =>
    withNodes(
      async (net) => {
        const client = await begin(net);
        await refill(net, client, 2);
        await client.transferLeadership(2);
        await refill(net, client, 3);
        expect(sourcesOf(net, 3)).toEqual(["copy-of-1", "copy-of-2"]);
        net.crash(2);
        await client.clerk.put("elected", "");
        expect(outcomesOf(await client.verify())).toEqual(["unconfirmed", "unchecked", "unconfirmed"]);
        await net.start(2);
        await net.until(() => net.ids.every((id) => sourcesOf(net, id).length === 0));
        await net.runtime.clock.sleep(3000);
        corrupt(net, 1);
        expect(outcomesOf(await client.verify())).toEqual(["differs", "agrees", "agrees"]);
      },
      { settings },
    ));
});

describeVariants(ENGINE_NAMES)("%s", (engine) => {
  test("a leader that differs is found without an operator, and keeps its old files aside", () =>
    withNodes(
      async (net) => {
        const { clerk } = await begin(net);
        corrupt(net, 1);
        await net.node(1).snapshot("kv");
        await net.until(() => kvOf(net, 1).isRebuilding);
        expect(notReady(net.node(1).status())).toEqual([expect.stringContaining("diverged")]);
        expect(await clerk.get("account")).toBe(RIGHT);
        await net.until(() => isRepaired(net, 1));
        expect(filesOf(net, 1).filter((name) => /^damaged-rebuild-(snapshot|wal)/.test(name))).toHaveLength(2);
        net.crash(1, true);
        await net.start(1);
        await net.until(() => kvOf(net, 1).isCaughtUp);
        expect(valueOn(net, 1)).toBe(RIGHT);
        expect(net.ids.map((id) => kvOf(net, id).rebuilds)).toEqual([0, 0, 0]);
      },
      { settings: { engine, verifyInterval: 3000 } },
    ));

  test("a diverged node stays out of service after a restart, and its vote keeps the cluster up", () =>
    withNodes(
      async (net) => {
        const client = await begin(net);
        corrupt(net, 2);
        await net.node(2).snapshot("kv");
        net.node(1).backups.close();
        expect(outcomesOf(await client.verify())).toEqual(["agrees", "differs", "agrees"]);
        await net.until(() => filesOf(net, 2).includes("diverged"));
        await net.runtime.clock.sleep(100);
        for (const id of net.ids) net.crash(id, true);
        await net.start(2);
        expect(kvOf(net, 2).isRebuilding).toBe(true);
        await net.start(3);
        expect(await client.clerk.get("account")).toBe(RIGHT);
        await net.until(() => isRepaired(net, 2));
        expect(valueOn(net, 2)).toBe(RIGHT);
      },
      { settings: { engine } },
    ));

  test("a node that lags gets no snapshot of a state that is known to be wrong", pinned("paxos"), () =>
    withNodes(
      async (net) => {
        const client = await begin(net);
        const { clock } = net.runtime;
        net.crash(2);
        await client.clerk.put("large", "x".repeat(100_000));
        await net.node(1).snapshot("kv");
        await net.until(() => !kvOf(net, 1).disk!.isSavingSnapshot);
        // After a restart, the leader has no entries from before its snapshot.
        net.crash(1);
        await net.start(1);
        await client.clerk.put("restarted", "");
        await client.transferLeadership(1);
        net.node(1).groupOf("kv").raft[Internal.withholdSnapshots]!(kvOf(net, 1).snapshotIndex);
        new Pool(net).cut(2, 3);
        await net.start(2);
        await clock.sleep(3000);
        expect(kvOf(net, 2).snapshotIndex).toBe(0);
        await net.node(1).snapshot("kv");
        await clock.sleep(3000);
        expect(kvOf(net, 2)).toMatchObject({ isCaughtUp: true, snapshotIndex: kvOf(net, 1).snapshotIndex });
      },
      { settings: { engine } },
    ),
  );
});

test("without a majority that agrees, the conflict is reported and nothing changes", () => {
  const { errors, logger } = listener();
  return withNodes(
    async (net) => {
      const client = await begin(net);
      corrupt(net, 2);
      net.crash(3);
      const verification = await client.verify();
      expect(verification.isIntact).toBe(false);
      expect(outcomesOf(verification)).toEqual(["conflict", "conflict", "unchecked"]);
      expect(errors).toContainEqual(expect.stringContaining("no majority agrees"));
      expect(await net.node(1).metrics()).toContain('kvraft_replicas_conflict{group="kv"} 1');
      expect([valueOn(net, 1), valueOn(net, 2)]).toEqual([RIGHT, "balance=9000"]);
      // The third voter replays the entry, which settles the question.
      await net.start(3);
      await net.until(() => isRepaired(net, 2));
      expect((await client.verify()).isIntact).toBe(true);
    },
    { settings: { logger } },
  );
});

test("two of five replicas in memory that differ in the same way both copy the state of the other three", () =>
  withNodes(
    async (net) => {
      const client = await begin(net);
      for (const id of [1, 2]) corrupt(net, id);
      expect(outcomesOf(await client.verify())).toEqual(["differs", "differs", "agrees", "agrees", "agrees"]);
      await net.until(() => [1, 2].every((id) => !kvOf(net, id).isRebuilding));
      expect(net.ids.map((id) => valueOn(net, id))).toEqual(Array(5).fill(RIGHT));
    },
    { nodes: 5, settings: { enableDataPersistence: false } },
  ));

test("a replica of the users that differs is rebuilt", () =>
  withNodes(async (net) => {
    const client = await begin(net);
    await client.users.set("reader", { read: ["public/"], write: [] });
    const readerOn3 = () => net.node(3).groupOf("users").stateMachine!.find("reader");
    await net.until(() => readerOn3() !== undefined);
    readerOn3().write = [""];
    expect(outcomesOf(await client.verify(), "users")).toEqual(["agrees", "agrees", "differs"]);
    await net.until(() => !net.node(3).status().groups["users"]!.isRebuilding);
    expect(readerOn3().write).toEqual([]);
  }));

test("the hidden system group of a cluster without users is rebuilt too", () =>
  withNodes(
    async (net) => {
      await net.startAll();
      const client = net.connect();
      await client.clerk.put("account", RIGHT);
      await net.until(() => net.running.every((node) => node.status().clusterVersion === CLUSTER_VERSION));
      await client.members.remove(4);
      await net.until(() => net.node(3).status().desired !== null);
      net.node(3).status().desired!.members[0].address = "elsewhere:1";
      expect(outcomesOf(await client.verify(), "users")).toEqual(["agrees", "agrees", "differs"]);
      await net.until(() => !net.node(3).status().system!.isRebuilding);
      expect(outcomesOf(await client.verify(), "users")).toEqual(Array(3).fill("agrees"));
    },
    { nodes: 4, settings: { allowUnauthenticated: true } },
  ));

/** A counter whose `apply` adds `bias` too. */
function counter(bias: number, isComparable: boolean) {
  let sum = 0;
  const snapshot = () => [Uint8Array.of(sum)];
  return {
    apply: (amount: number) => void (sum += amount + bias),
    query: () => sum,
    snapshot,
    restore: ([chunk]: Iterable<Uint8Array>) => void (sum = chunk[0]),
    ...(isComparable && { canonicalSnapshot: snapshot }),
  };
}

test("a nondeterministic apply is found if the state machine has a canonicalSnapshot, and is left alone otherwise", () =>
  withNodes(async (net) => {
    const machinesOf = (id: number) => ({ compared: counter(+(id === 3), true), other: counter(+(id === 3), false) });
    await Promise.all(net.ids.map((id) => net.start(id, { stateMachines: machinesOf(id) })));
    for (const group of ["compared", "other"]) await net.node(1).rsm(group).submit(5);
    const verification = await net.connect().verify();
    expect(outcomesOf(verification, "compared")).toEqual(["agrees", "agrees", "differs"]);
    expect(outcomesOf(verification, "other")).toEqual(Array(3).fill("incomparable"));
    await net.until(() => net.node(3).groupOf("compared").stateMachine!.query(null) === 5);
    expect(net.node(3).groupOf("other").stateMachine!.query(null)).toBe(6);
  }));

test("verify reads the files back, and is for operators only", () =>
  withNodes(async (net) => {
    const client = await begin(net);
    net.machine(3).disk.flipBit("/data/node-3/kv/wal-0000000000000001.log", 60, 1);
    const { isIntact, replicas } = await client.verify();
    expect(isIntact).toBe(false);
    expect(replicas.filter(({ damagedFiles }) => damagedFiles > 0)).toMatchObject([{ node: 3, group: "kv" }]);
    await net.until(() => kvOf(net, 3).disk!.damagedFiles === 0);
    expect((await client.verify()).isIntact).toBe(true);
    const secret = await client.users.set("reader", { read: [""], write: [] });
    await expect(net.connect({ secret }).verify()).rejects.toMatchObject({ code: "NOT_PERMITTED" });
  }));

test("a backup fails if its sender is rebuilt meanwhile", () =>
  withNodes(async (net) => {
    const client = await begin(net);
    for (const key of "abcdef") await client.clerk.put(key, new Uint8Array(1e6));
    corrupt(net, 1);
    const read = async () => {
      for await (const part of client.backup()) {
        if (part.length < 1e5 || isRepaired(net, 1)) continue;
        await client.verify();
        await net.until(() => isRepaired(net, 1));
      }
    };
    await expect(read()).rejects.toMatchObject({ code: "BACKUP_INTERRUPTED" });
  }));
