import { expect, test } from "vitest";

import { TimeSlicer } from "../../runtime/index.js";

/** Returns a slicer whose turns the test runs by hand. */
function manual(limit: number) {
  const turns = new Set<() => void>();
  const slicer = new TimeSlicer(limit, (run) => {
    turns.add(run);
    return () => void turns.delete(run);
  });
  const turn = () => {
    const due = [...turns];
    turns.clear();
    for (const run of due) run();
  };
  return { slicer, turns, turn };
}

test("two loops that share a slicer do one slice per turn together, in order", () => {
  const { slicer, turns, turn } = manual(3);
  const done: string[] = [];
  for (const queue of [
    ["a", "b", "c", "d"],
    ["v", "w", "x"],
  ]) {
    const drain = () => {
      while (queue.length > 0 && slicer.admit(drain)) done.push(queue.shift()!);
    };
    drain();
  }
  expect(done.join("")).toBe("abc");
  turn();
  expect(done.join("")).toBe("abcdvw");
  turn();
  expect(done.join("")).toBe("abcdvwx");
  expect(turns.size).toBe(0);
});

test("a job waits once, and a job that defers itself runs once per turn", () => {
  const { slicer, turn } = manual(10);
  let runs = 0;
  const job = () => {
    runs++;
    slicer.defer(job);
  };
  slicer.defer(job);
  slicer.defer(job);
  turn();
  expect(runs).toBe(1);
  expect(slicer.isWaiting(job)).toBe(true);
});

test("a job that throws does not strand the others, and clear cancels the next turn", () => {
  const { slicer, turns, turn } = manual(10);
  slicer.defer(() => {
    throw new Error("bug");
  });
  slicer.defer(() => {});
  expect(turn).toThrow("bug");
  expect(turns.size).toBe(1);
  slicer.clear();
  expect(turns.size).toBe(0);
});
