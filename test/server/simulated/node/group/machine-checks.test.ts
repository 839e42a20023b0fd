// @module-tag slow

// `startNode` refuses the state machines that would give wrong results.

import { expect, test } from "vitest";

import { withNodes } from "../../../../harness/sim/node-story.js";
import { Sum } from "../../../../harness/sim/sum.js";

const apply = () => 0;
const snapshot = () => [new Uint8Array()];
const restore = () => {};
const refusal = (message: RegExp) => ({ code: "CONFIG", message: expect.stringMatching(message) });
const reuseOf = (group: string) => refusal(new RegExp(`^stateMachines.${group} is an object that this process has`));

test.each([
  [{ apply, snapshot }, /lacks restore\(\), /],
  [{ apply, restore }, /lacks snapshot\(\), /],
  [{ apply }, /lacks snapshot\(\) and restore\(\), .* groupSettings.a.maxRaftState to -1/],
])("a missing snapshot or restore is refused, unless snapshots are off (%#)", (a, message) =>
  withNodes(async (net) => {
    await expect(net.start(1, { stateMachines: { a } })).rejects.toMatchObject(refusal(message));
    await net.start(1, { stateMachines: { a }, groupSettings: { a: { maxRaftState: -1 } } });
  }),
);

test("an object is refused in a restart, on another node and in another group", () =>
  withNodes(async (net) => {
    const stateMachines = { sum: new Sum() };
    await net.start(1, { stateMachines });
    await expect(net.start(2, { stateMachines })).rejects.toMatchObject(reuseOf("sum"));
    net.crash(1);
    await expect(net.start(1, { stateMachines })).rejects.toMatchObject(reuseOf("sum"));
    const sum = new Sum();
    await expect(net.start(3, { stateMachines: { sum, other: sum } })).rejects.toMatchObject(reuseOf("other"));
    await net.start(3, { stateMachines: { sum } });
  }));

test("a start that fails before it applies a command leaves its objects as they were", () =>
  withNodes(async (net) => {
    const stateMachines = { sum: new Sum(), other: new Sum() };
    // The node asks for each group's hooks as it starts that group, so "sum" runs already.
    const watch = (group: string) => {
      if (group === "other") throw new Error("no hooks");
    };
    await expect(net.start(1, { stateMachines, watch })).rejects.toThrow("no hooks");
    await net.start(1, { stateMachines });
  }));

test("the settings of a group that does not exist are refused", () =>
  withNodes(async (net) => {
    const settings = { stateMachines: { ledger: new Sum() }, groupSettings: { ledgr: { isCommand: () => false } } };
    await expect(net.start(1, settings)).rejects.toMatchObject(refusal(/no group "ledgr"; did you mean ledger/));
  }));

test("an async isCommand or isQuery admits nothing", () =>
  withNodes(
    async (net) => {
      const check = (value: number) => (value === 1 ? Promise.resolve(true) : Promise.reject(new Error("no")));
      const sum = new Sum();
      const groupSettings = { sum: { isCommand: check, isQuery: check } };
      const client = (await net.start(1, { stateMachines: { sum }, groupSettings })).rsm("sum");
      for (const value of [1, 2]) {
        await expect(client.submit(value)).rejects.toThrow("isCommand has returned a promise; make it synchronous");
        await expect(client.query(value)).rejects.toThrow("isQuery has returned a promise; make it synchronous");
      }
    },
    { nodes: 1 },
  ));

test("a machine without state serves several groups and starts as copies", () =>
  withNodes(
    async (net) => {
      const echo = { apply: (command) => command, snapshot, restore };
      for (let start = 0; start < 2; start++) {
        const node = await net.start(1, { stateMachines: { a: { ...echo }, b: { ...echo } } });
        expect(await node.rsm("b").submit(start)).toBe(start);
        net.crash(1);
      }
    },
    { nodes: 1 },
  ));

test("nodes share the settings of a group that only some run, by leaving its entry undefined", () =>
  withNodes(async (net) => {
    const node = await net.start(1, { stateMachines: { sum: new Sum() }, groupSettings: { audit: undefined } });
    expect(node.status().groups).not.toHaveProperty("audit");
  }));

test("a check may return any true value, but no promise of a library", () =>
  withNodes(
    async (net) => {
      // oxlint-disable-next-line unicorn/no-thenable
      const isCommand = (value: number) => (value === 1 ? /1/.exec("1") : { then: (resolve) => resolve(false) });
      const node = await net.start(1, { stateMachines: { sum: new Sum() }, groupSettings: { sum: { isCommand } } });
      expect(await node.rsm("sum").submit(1)).toBe(1);
      await expect(node.rsm("sum").submit(2)).rejects.toThrow("isCommand has returned a promise");
    },
    { nodes: 1 },
  ));
