// @module-tag quick

import { expect, test } from "vitest";

import { CatchUp } from "../../service/server/catch-up.js";

/** A `CatchUp` on a leader of term 1, whose read barriers the test passes or fails by hand. */
function byHand() {
  const state = { term: 1, isLeader: true };
  const barriers: { pass(): void; fail(error: Error): void }[] = [];
  const read = (query: () => unknown) =>
    new Promise((resolve, reject) => barriers.push({ pass: () => resolve(query()), fail: reject }));
  const catchUp = new CatchUp({ log: { getState: () => state }, read } as never);
  return { state, barriers, catchUp };
}

test("the callers of one term share a read barrier, and resume in order", async () => {
  const { barriers, catchUp } = byHand();
  const resumed: number[] = [];
  const waits = [1, 2, 3].map((caller) => catchUp.wait().then(() => resumed.push(caller)));
  expect([barriers.length, catchUp.isDone]).toEqual([1, false]);

  barriers[0]!.pass();
  await Promise.all(waits);
  expect([resumed, catchUp.isDone]).toEqual([[1, 2, 3], true]);
});

test("a barrier that has failed is tried again", async () => {
  const { barriers, catchUp } = byHand();
  const first = catchUp.wait();
  barriers[0]!.fail(new Error("no majority"));
  await expect(first).rejects.toThrow("no majority");

  void catchUp.wait();
  barriers[1]!.pass();
  expect(catchUp.isDone).toBe(true);
});

test("a barrier of an earlier term neither serves a new term, nor undoes it", () => {
  const { state, barriers, catchUp } = byHand();
  void catchUp.wait();
  state.term = 2;
  void catchUp.wait();
  state.term = 3;
  void catchUp.wait();

  barriers[0]!.pass();
  expect(catchUp.isDone).toBe(false);
  barriers[2]!.pass();
  barriers[1]!.pass();
  expect(catchUp.isDone).toBe(true);
});
