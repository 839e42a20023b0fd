// @module-tag slow

import { expect, test } from "vitest";

import { PaxosNodes } from "./paxos-nodes.js";

test("a PaxosNode warns of an object that another node has started", async () => {
  const lines: string[] = [];
  const logger = { debug() {}, info() {}, error() {}, warn: (_: unknown, line: string) => void lines.push(line) };
  const groups = { 3: { apply() {}, snapshot: () => new Uint8Array(), restore() {} } };
  const reuses = () => lines.filter((line) => line.includes("already started"));
  const nodes = await PaxosNodes.start([]);
  await nodes.start(1, { groups, logger });
  expect(reuses()).toEqual([]);
  await nodes.start(2, { groups, logger });
  expect(reuses()).toEqual([expect.stringMatching(/^the state machine of group-3 is an object/)]);
});
