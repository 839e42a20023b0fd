// @module-tag slow

import { expect, test } from "vitest";

import { PaxosNodes } from "./paxos-nodes.js";

test("a PaxosNode refuses an object that another node has started", async () => {
  const groups = { 3: { apply() {}, snapshot: () => new Uint8Array(), restore() {} } };
  const nodes = await PaxosNodes.start([]);
  await nodes.start(1, { groups });
  await expect(nodes.start(2, { groups })).rejects.toThrow(/^the state machine of group-3 is an object/);
});
