// @module-tag slow

// The commands of an operator whose nodes run a program's own state machine or callback.

import { expect, test } from "vitest";

import type { NodeAddress } from "../../../server/index.js";
import { kvraft } from "../../harness/process/command-line.js";
import { TestNodes } from "../../harness/process/nodes.js";
import { Sum } from "../../harness/sim/sum.js";
import { PaxosNodes } from "../../server/mypaxos/paxos-nodes.js";

const environmentOf = (nodes: readonly NodeAddress[]) => ({
  KVRAFT_NODES: nodes.map(({ id, host, port }) => `${id}=${host}:${port}`).join(","),
});

test("verify does not claim that replicas agree which it could not compare", async () => {
  const nodes = await TestNodes.start(1, { stateMachines: { sum: new Sum() } });
  await nodes.node(1).rsm("sum").submit(1);
  const { code, out } = await kvraft(["verify"], environmentOf(nodes.addresses));
  expect([code, out.trimEnd().split("\n").at(-1)]).toEqual([
    0,
    "no file is damaged, but the replicas of group sum were not compared; those of the other groups agree",
  ]);
});

test("status names a group whose callback has thrown, as text and as JSON", async () => {
  const nodes = await PaxosNodes.start([]);
  const fail = () => {
    throw new Error("a typo");
  };
  await Promise.all([1, 2, 3].map((id) => nodes.start(id, { groups: { 3: fail } })));
  await expect(nodes.client().submit(Uint8Array.of(1), 3)).rejects.toThrow("a typo");
  const environment = environmentOf(nodes.addresses);
  const text = await kvraft(["status"], environment);
  expect(text).toMatchObject({ code: 1, out: expect.stringMatching(/^group group-3 serves no calls, because its/) });
  expect(text.out).toContain("health: the state machine of group group-3 has stopped");
  const json = await kvraft(["status", "--json"], environment);
  expect(json.code).toBe(1);
  expect(JSON.parse(json.out)[0].findings[0].text).toContain("its state machine has stopped");
  expect(text.out + json.out).not.toMatch(/no majority|bring back/);
});
