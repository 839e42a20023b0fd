import { describe, expect, test } from "vitest";

import { RangeTree, type Range } from "../../../kvraft/store/range-tree.js";
import type { Size } from "../../harness/runner/size.js";
import { ALL, Client, deleteStep, nodeStory, put, putStep, txn, type Node } from "./harness.js";

export const keyOf = (i: number): string => `k/${String(i).padStart(6, "0")}`;

export function fill(node: Node, count: number): void {
  for (let i = 0; i < count; i += 1000)
    node.apply(txn(...Array.from({ length: 1000 }, (_, j) => putStep(keyOf(i + j)))));
}

/** Lets the service finish, and returns the value of `measure` after each turn of the event loop. */
export async function eachTurn(node: Node, measure: () => number, last: number): Promise<number[]> {
  const values = [measure()];
  while (values.at(-1) !== last && values.length < 10_000) {
    await new Promise<void>((resolve) => void node.runtime.clock.setTimeout(resolve, 0));
    values.push(measure());
  }
  expect(values.at(-1)).toBe(last);
  return values;
}

const largestStep = (values: number[]): number =>
  Math.max(...values.slice(1).map((value, i) => Math.abs(value - (values[i] as number))));

export function sizedTests(size: Size): void {
  const many = size.isFull ? 100_000 : 12_000;

  describe("the range tree", () => {
    test("visits few of the ranges that do not contain a key", () => {
      const tree = new RangeTree<Range>();
      for (let i = 0; i < many; i++)
        tree.add({ from: keyOf(i), to: [`${keyOf(i)}\0`, keyOf(i + 1), keyOf(i + 3)][i % 3] as string });
      for (const key of ["a", `${keyOf(many / 2)}x`, "z"]) {
        tree.steps = 0;
        tree.containing(key);
        tree.firstCovered(key);
        expect(tree.steps).toBeLessThan(60);
      }
    });
  });

  describe("work in slices", () => {
    test(
      "creates, notifies and removes many watches",
      nodeStory(async (node) => {
        const client = new Client(node.service);
        for (let i = 0; i < many; i++) client.create(i % 2 === 0 ? { key: "k" } : { key: "a", rangeEnd: keyOf(i) });
        expect(client.isPaused).toBe(true);
        expect(largestStep(await eachTurn(node, () => node.service.size, many))).toBeLessThan(4500);
        expect([client.isPaused, client.take().length]).toEqual([false, many]);
        node.apply(put("k"));
        client.requestProgress();
        expect(largestStep(await eachTurn(node, () => client.responses.length, many + 1))).toBeLessThan(4500);
        expect(client.responses.at(-1)).toMatchObject({ watchId: -1, header: { revision: 2 } });
        client.stream.onClose();
        expect(largestStep(await eachTurn(node, () => node.service.size, 0))).toBeLessThan(4500);
      }),
    );

    test(
      "delivers a bulk delete in one response, when synced and from the history",
      nodeStory(async (node) => {
        fill(node, many);
        const client = await node.watch({ ...ALL, prevKv: true });
        node.apply(txn(deleteStep("k/", "k0")));
        const { history, revision } = node.store;
        expect((await eachTurn(node, () => client.responses.length, 1)).length).toBeGreaterThan(many / 4000);
        expect(client.take()[0]?.events).toHaveLength(many);
        client.create({ ...ALL, startRevision: revision });
        const turns = await eachTurn(node, () => client.responses.length, 2);
        // The history does not keep a revision of more than 65,536 changes.
        if (history.oldest > revision) return expect(client.lines()[1]).toBe(`1 @0 canceled ${revision + 1}`);
        expect(turns.length).toBeGreaterThan(many / 4000);
        expect(client.take()[1]?.events).toHaveLength(many);
      }),
    );
  });
}
