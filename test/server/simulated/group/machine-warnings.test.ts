// @module-tag slow

// The warnings of `startNode` about a program's state machines.

import { expect, test } from "vitest";

import type { NodeCluster } from "../../../../tools/sweep/nodes/index.js";
import { withNodes } from "../../../harness/sim/node-story.js";
import { Sum } from "../../../harness/sim/sum.js";
import { expectWarnings } from "../../../harness/warnings.js";

/** Starts a node, and returns the warnings about its state machines. */
async function warningsOf(net: NodeCluster, id: number, settings: object): Promise<string[]> {
  const lines: string[] = [];
  const logger = { debug() {}, info() {}, error() {}, warn: (_: unknown, line: string) => void lines.push(line) };
  await net.start(id, { ...settings, logger });
  return lines.filter((line) => line.startsWith("stateMachines"));
}

const apply = () => 0;
const snapshot = () => [new Uint8Array()];
const restore = () => {};
const REUSED = expect.stringMatching(/^stateMachines\.\w+ is an object that this process has already started/);

test("a missing snapshot or restore is named, unless snapshots are off", () =>
  withNodes(async (net) => {
    const stateMachines = {
      a: { apply, snapshot },
      b: { apply, restore },
      c: { apply },
      off: { apply },
      onePiece: { apply, snapshot: () => new Uint8Array(), restore },
      whole: new Sum(),
    };
    expect(await warningsOf(net, 1, { stateMachines, groupSettings: { off: { maxRaftState: -1 } } })).toEqual([
      expect.stringMatching(/^stateMachines\.a lacks restore\(\), .* restarts/),
      expect.stringMatching(/^stateMachines\.b lacks snapshot\(\), /),
      expect.stringMatching(/^stateMachines\.c lacks snapshot\(\) and restore\(\), /),
    ]);
  }));

test("without a logger, the process gets the warning", () => {
  expectWarnings("stateMachines.a lacks restore()");
  return withNodes(async (net) => void (await net.start(1, { stateMachines: { a: { apply, snapshot } } })));
});

test("an object is reused by a restart, by another node and by another group", () =>
  withNodes(async (net) => {
    const stateMachines = { sum: new Sum() };
    expect(await warningsOf(net, 1, { stateMachines })).toEqual([]);
    expect(await warningsOf(net, 2, { stateMachines })).toEqual([REUSED]);
    net.crash(1);
    expect(await warningsOf(net, 1, { stateMachines })).toEqual([REUSED]);
    const sum = new Sum();
    expect(await warningsOf(net, 3, { stateMachines: { sum, other: sum } })).toEqual([REUSED]);
  }));

test("a start that fails before it applies a command leaves its objects as they were", () =>
  withNodes(async (net) => {
    const used = new Sum();
    await net.start(2, { stateMachines: { used } });
    const stateMachines = { sum: new Sum(), used };
    const fail = () => {
      throw new Error("no service");
    };
    await expect(warningsOf(net, 1, { stateMachines, services: { sum: fail } })).rejects.toThrow("no service");
    expect(await warningsOf(net, 1, { stateMachines })).toEqual([expect.stringMatching(/^stateMachines\.used /)]);
  }));

test("an async isCommand admits every command, with one warning", () =>
  withNodes(async (net) => {
    const isCommand = (command: number) => (command === 1 ? Promise.resolve(false) : Promise.reject(new Error("no")));
    const settings = () => ({ stateMachines: { sum: new Sum() }, groupSettings: { sum: { isCommand } } });
    const lines = new Map<number, string[]>(net.ids.map((id) => [id, []]));
    const loggerOf = (id: number) => {
      const warn = (_: unknown, line: string) => void lines.get(id)!.push(line);
      return { debug() {}, info() {}, error() {}, warn };
    };
    await Promise.all(net.ids.map((id) => net.start(id, { ...(settings() as object), logger: loggerOf(id) })));
    const leader = await net.leader("sum");
    expect([await leader.rsm("sum").submit(1), await leader.rsm("sum").submit(2)]).toEqual([1, 3]);
    expect(lines.get(leader.id)!.filter((line) => line.includes("isCommand returned a promise"))).toHaveLength(1);
  }));
