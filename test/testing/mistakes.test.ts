// Mistakes in a test itself must not pass in silence.

import { afterEach, expect, test, vi } from "vitest";

import type { SimulatedCluster } from "../../testing/index.js";
import { simulateStore } from "../harness/sim/simulate-store.js";
import { failureOf } from "./helpers.js";

afterEach(() => void vi.restoreAllMocks());

async function warningsOf(body: (cluster: SimulatedCluster) => unknown): Promise<string> {
  const warn = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
  warn.mockClear();
  await simulateStore({ servers: 1 }, body);
  return String(warn.mock.calls);
}

test("warns if chaos is not awaited", async () => {
  expect(await warningsOf(({ chaos }) => void chaos(1000))).toContain("await chaos");
  expect(await warningsOf(({ chaos }) => chaos(1000))).toBe("");
});

test("warns if a program calls a Clerk of the test", async () => {
  expect(await warningsOf(({ spawn, clerk }) => spawn(() => clerk().get("a")).result)).toContain("escapes");
  const proper = await warningsOf(async ({ spawn, clerk }) => {
    await spawn((own) => own.get("a")).result;
    await clerk().get("a");
  });
  expect(proper).toBe("");
});

test("refuses a crash with a duration, and a meaningless clock", () =>
  simulateStore({ servers: 1 }, (cluster) => {
    const machine = cluster.machine(0);
    expect(() => Reflect.apply(machine.crash, machine, [2000])).toThrow("no duration");
    expect(() => machine.clock.change(-1)).toThrow("rate");
    expect(() => machine.clock.change(1, NaN)).toThrow("jump");
  }));

test("a failure lists a change of a clock among its faults", async () => {
  const { message } = await failureOf({ servers: 1 }, (cluster) => {
    cluster.machine(0).clock.change(1, 5000);
    throw new Error("too late");
  });
  expect(message).toContain("the clock of server 0 jumps by 5000 ms");
});

test("a stuck seed names the program and its call", async () => {
  const { message } = await failureOf({ servers: 1, limitMs: 2000 }, async (cluster) => {
    await cluster.clerk().lock("seat");
    await cluster.spawn((clerk) => clerk.lock("seat"), { name: "kiosk" }).result;
  });
  expect(message).toContain('kiosk waits in lock "seat"');
});
