// @module-tag slow

// The reports of a program's state machine that has stopped while its nodes are up.

import { expect, test } from "vitest";

import { diagnose, isWell, type StoreProbe } from "../../../../server/health/diagnosis.js";
import { healthOf } from "../../../../server/health/health.js";
import { describeMembers } from "../../../../tools/cli/cluster/member.js";
import type { NodeCluster } from "../../../../tools/sweep/nodes/index.js";
import { withNodes } from "../../../harness/sim/node-story.js";
import { Sum } from "../../../harness/sim/sum.js";

class Broken extends Sum {
  override apply(): number {
    throw new Error("a typo");
  }
}

/** Starts a cluster whose group "sum" stops on the nodes `broken`. */
async function stopOn(net: NodeCluster, broken: readonly number[]): Promise<void> {
  const machineOf = (id: number) => (broken.includes(id) ? new Broken() : new Sum());
  await Promise.all(net.ids.map((id) => net.start(id, { stateMachines: { sum: machineOf(id) } })));
  await net.leader("sum");
  await net
    .node(1)
    .rsm("sum")
    .submit(1, { timeoutMs: 5000 })
    .catch(() => {});
  await net.runtime.clock.sleep(5000);
}

const diagnosisOf = async (net: NodeCluster) => diagnose(healthOf(await net.connect().status()), {} as StoreProbe);

test.each([[[1, 2]], [[1, 2, 3]]])("a state machine that has stopped on nodes %j is no lost majority", (broken) =>
  withNodes(async (net) => {
    await stopOn(net, broken);
    const client = net.connect();
    await client.clerk.put("k", "v");
    const diagnosis = await diagnosisOf(net);
    expect(isWell(diagnosis)).toBe(false);
    expect(diagnosis.verdict).toBe("the state machine of group sum has stopped");
    expect(diagnosis.findings.filter(({ advice }) => advice !== undefined)).toEqual([
      {
        severity: "error",
        text: expect.stringMatching(/^group sum serves no calls, because its state machine has stopped on node \d, \d/),
        advice: expect.stringContaining("fix the state machine"),
      },
    ]);
    expect(JSON.stringify(diagnosis)).toContain("a typo");
    const overview = await client.members.list();
    expect(describeMembers(overview)).not.toMatch(/majority|down/);
    expect(overview.members.flatMap(({ leads }) => leads)).toEqual(["kv"]);
    const { canStop, reasons } = await client.canStop(1);
    expect(canStop).toBe(false);
    expect(reasons.filter((reason) => reason.startsWith("group"))).toEqual([expect.stringMatching(/^group sum /)]);
  }),
);

test("a state machine that has stopped on one node is that node's error, until its group lacks a majority", () =>
  withNodes(async (net) => {
    await stopOn(net, [3]);
    expect(await diagnosisOf(net)).toMatchObject({
      verdict: "0 more voters may fail",
      findings: [{ severity: "error", node: 3, advice: expect.stringContaining("fix the state machine") }],
    });
    net.crash(2);
    await net.runtime.clock.sleep(5000);
    const [first, ...others] = (await diagnosisOf(net)).findings;
    expect(first!.text).toMatch(/^group sum serves no calls, .* on node 3;/);
    expect(others.find(({ node }) => node === 2)!.advice).toMatch(/^start it/);
    net.crash(1);
    await net.runtime.clock.sleep(5000);
    expect((await diagnosisOf(net)).findings[0]).toMatchObject({
      text: expect.stringContaining("there is no majority"),
      advice: expect.stringMatching(/^bring back node 1, 2;/),
    });
  }));

test("a custom group that has stopped for another reason does not blame its state machine", () =>
  withNodes(async (net) => {
    await stopOn(net, []);
    for (const id of [1, 2]) net.node(id).groupOf("sum").fail(new Error("the disk has failed"));
    expect(JSON.stringify(await diagnosisOf(net))).not.toContain("state machine");
  }));

test("a node with old code is told to upgrade, and not to fix its state machine", () =>
  withNodes(async (net) => {
    const start = (id: number, rules: number) =>
      net.start(id, { stateMachines: { sum: new Sum() }, groupSettings: { sum: { rules } } });
    await Promise.all(net.ids.map((id) => start(id, 2)));
    await net.node(3).rsm("sum").submit(1);
    await net.until(() => net.node(3).status().groups["sum"]!.rules === 2);
    for (const id of [3, 2]) {
      net.crash(id);
      await start(id, 1);
      await net.runtime.clock.sleep(5000);
      const findings = JSON.stringify((await diagnosisOf(net)).findings);
      expect(findings).toContain("run the release that the others run");
      expect(findings).not.toContain("fix the state machine");
    }
  }));
