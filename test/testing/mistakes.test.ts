// Mistakes in a test itself must not pass in silence.

import { expect, test } from "vitest";

import type { SimulatedCluster } from "../../testing/index.js";
import { simulateStore } from "../harness/sim/simulate-store.js";
import { failureOf } from "./helpers.js";

const run = (body: (cluster: SimulatedCluster) => unknown) => simulateStore({ servers: 1 }, body);

test("fails if chaos is not awaited", async () => {
  await expect(run(({ chaos }) => void chaos(1000))).rejects.toThrow("await chaos");
  await run(({ chaos }) => chaos(1000));
});

test("fails if a program calls a Clerk of the test", async () => {
  await expect(run(({ spawn, clerk }) => spawn(() => clerk().get("a")).result)).rejects.toThrow("escapes");
  await run(async ({ spawn, clerk }) => {
    await spawn((own) => own.get("a")).result;
    await clerk().get("a");
  });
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
