// @module-tag slow

// The comparison that follows a rebuild.

import { expect, test } from "vitest";

import { findingsOf } from "../../../../../server/health/findings.js";
import { healthOf } from "../../../../../server/health/health.js";
import type { NodeCluster } from "../../../../../tools/sweep/nodes/index.js";
import { corruptItem } from "../../../../harness/corrupt-item.js";
import { kvOf, nodeStory, withNodes } from "../../../../harness/sim/node-story.js";
import { Sum } from "../../../../harness/sim/sum.js";

class Compared extends Sum {
  restores = 0;
  isLossy = false;
  canonicalSnapshot(): Uint8Array[] {
    return this.snapshot();
  }
  override restore(chunks: Iterable<Uint8Array>): void {
    this.restores++;
    super.restore(this.isLossy ? [Buffer.from("0")] : chunks);
  }
}

/** Lets the state machine of node 3 diverge. Returns it, with the warnings and errors of that node. */
async function diverge(net: NodeCluster, isLossy: boolean) {
  const machine = Object.assign(new Compared(), { isLossy });
  const lines: string[] = [];
  const keep = (_: unknown, line: string) => void lines.push(line);
  const logger = { debug() {}, info() {}, warn: keep, error: keep };
  const settingsOf = (id: number) =>
    id === 3 ? { stateMachines: { sum: machine }, logger } : { stateMachines: { sum: new Compared() } };
  await Promise.all(net.ids.map((id) => net.start(id, settingsOf(id))));
  await net.node(1).rsm("sum").submit(5);
  await net.until(() => machine.total === 5);
  machine.total = 6;
  const client = net.connect();
  const { isIntact, replicas } = await client.verify();
  expect(isIntact).toBe(false);
  expect(replicas.find(({ outcome }) => outcome === "differs")?.reason).toContain("checkStateMachine");
  return { machine, client, count: (text: string) => lines.filter((line) => line.includes(text)).length };
}

test.each([0, 600_000])("a rebuild succeeds only once a comparison agrees (verifyInterval %i)", (verifyInterval) =>
  withNodes(
    async (net) => {
      const { machine, client, count } = await diverge(net, false);
      await net.until(() => count("serves again") === 1);
      expect(count("memory")).toBe(0);
      await net.until(() => count("the rebuilt replica agrees") === 1);
      expect([count("the damaged files"), count("the files of the diverged state are replaced")]).toEqual([0, 1]);
      // A slow client of `verify` can still learn of the difference.
      expect(net.node(3).status().groups["sum"]!.comparison!.verdict).toBe("differs");
      machine.total = 7;
      await client.verify();
      await net.runtime.clock.sleep(10_000);
      expect([machine.total, count("the rebuilt replica agrees"), count("may lose state")]).toEqual([5, 2, 0]);
    },
    { settings: { verifyInterval } },
  ),
);

test.each([0, 15_000])("a restore that loses state is named, and not repeated (verifyInterval %i)", (verifyInterval) =>
  withNodes(
    async (net) => {
      const { machine, client, count } = await diverge(net, true);
      await net.runtime.clock.sleep(10_000);
      const hint = "snapshot() or restore() may lose state";
      expect([count(hint), count("memory")]).toEqual([1, 0]);
      expect(findingsOf(healthOf(await client.status()))).toMatchObject([
        { severity: "warning", node: 3, advice: expect.stringContaining(hint) },
      ]);
      await net.runtime.clock.sleep(40_000);
      const { replicas } = await client.verify();
      expect(replicas.filter(({ outcome }) => outcome !== "agrees")).toMatchObject([
        { node: 3, outcome: "differs", reason: expect.stringContaining(hint) },
      ]);
      await net.node(3).rsm("sum").submit(1);
      await net.runtime.clock.sleep(1000);
      expect([machine.restores, machine.total]).toEqual([1, 1]);
    },
    { settings: { verifyInterval } },
  ),
);

test(
  "a store that differs again after its rebuild is rebuilt again",
  nodeStory(async (net) => {
    const { store } = net.node(3).groupOf("kv").kv!;
    corruptItem(store, "k", { value: "b" });
    await net.connect().verify();
    await net.until(() => kvOf(net, 3).rebuilds === 1 && !kvOf(net, 3).isRebuilding);
    corruptItem(net.node(3).groupOf("kv").kv!.store, "k", { value: "c" });
    await net.runtime.clock.sleep(10_000);
    expect([kvOf(net, 3).rebuilds, net.node(3).groupOf("kv").kv!.store.query("k")?.[0]]).toEqual([2, "a"]);
  }),
);
