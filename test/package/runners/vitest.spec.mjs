import { expect, test, vi } from "vitest";

import register from "./scenarios.cjs";
import registerSimulated from "./simulated.cjs";

vi.useFakeTimers();
const server = await import("kvraft/server");
vi.useRealTimers();

const testing = await import("kvraft/testing");

register(test, register.timersOf(vi), server);
function assertEqual(actual, expected) {
  expect(actual).toBe(expected);
}
registerSimulated(test, assertEqual, testing);
