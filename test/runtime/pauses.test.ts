// @module-tag quick

import { expect, test } from "vitest";

import { pausesOf, type Clock } from "../../runtime/index.js";

/** A clock with room for one timer, which the test fires by hand. */
function manualClock() {
  const state = { nowMs: 0, dueMs: 0, timers: 0, fire: (): void => {} };
  const setTimeout = (fire: () => void, ms: number) =>
    Object.assign(state, { fire, dueMs: state.nowMs + ms, timers: state.timers + 1 });
  const fireLate = (ms: number): void => {
    state.nowMs = state.dueMs + ms;
    state.fire();
  };
  return { state, fireLate, pauses: pausesOf({ now: () => state.nowMs, setTimeout } as unknown as Clock) };
}

test("without a pause, a timeout takes one timer", () => {
  const { state, fireLate, pauses } = manualClock();
  let isOver = false;
  pauses.afterRunning(1000, () => (isOver = true));
  fireLate(20);
  expect([isOver, state.timers, pauses.pausedSince(0)]).toEqual([true, 1, 0]);
});

test("a pause shows before the overdue timer has fired", () => {
  const { state, pauses } = manualClock();
  pauses.clock.setTimeout(() => {}, 500);
  state.nowMs = 6000;
  expect([pauses.runningClock.now(), pauses.pausedSince(4000)]).toEqual([50, 2000]);
});

test("the running clock leaves out all pauses, however many there were", () => {
  const { fireLate, pauses } = manualClock();
  for (let i = 0; i < 1000; i++) {
    pauses.runningClock.setTimeout(() => {}, 10);
    fireLate(5000);
  }
  expect(pauses.runningClock.now()).toBe(10_000);
});

test("a process whose timers are always late still times out", () => {
  const { fireLate, pauses } = manualClock();
  let isOver = false;
  pauses.afterRunning(1000, () => (isOver = true));
  for (let i = 0; i < 20; i++) fireLate(5000);
  expect(isOver).toBe(true);
});
