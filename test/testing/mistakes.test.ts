// Mistakes in a test itself must not pass in silence.

import { expect, test, vi } from "vitest";

import type { SimulatedCluster } from "../../testing/index.js";
import { simulateStore } from "../harness/sim/simulate-store.js";
import { failureOf } from "./helpers.js";

async function warningsOf(body: (cluster: SimulatedCluster) => unknown): Promise<string> {
  using warn = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
  await simulateStore({ servers: 1 }, body);
  return warn.mock.calls.map(([warning]) => String(warning)).join("\n");
}

test("warns if chaos is not awaited", async () => {
  expect(await warningsOf(({ chaos }) => void chaos(1000))).toContain("await chaos");
  expect(await warningsOf(({ chaos }) => chaos(1000))).toBe("");
});

test("warns if a program calls a Clerk of the test", async () => {
  expect(await warningsOf(({ spawn, clerk }) => spawn(() => clerk().get("a")).result)).toContain("escapes");
  const useOwn = async ({ spawn, clerk }) => {
    await spawn((own) => own.get("a")).result;
    await clerk().get("a");
  };
  expect(await warningsOf(useOwn)).toBe("");
});

test("a test may expect every call to fail, and gets a warning", async () => {
  const cutOff = async (cluster: SimulatedCluster) => {
    const clerk = cluster.clerk();
    cluster.partition([clerk]);
    await expect(clerk.put("a", "1", { timeoutMs: 1000 })).rejects.toMatchObject({ code: "TIMEOUT" });
  };
  expect(await warningsOf(cutOff)).toContain("none of its 1 calls succeeded");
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
