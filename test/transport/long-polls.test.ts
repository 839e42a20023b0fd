import { expect, test } from "vitest";

import type { Caller, LongPoll } from "../../labrpc/index.js";
import { until } from "../harness/waiting.js";
import { serverOf, World } from "./world.js";

const longPoll = (isCancelled = false): LongPoll => ({ isCancelled, setQueued: () => {} });

/** Returns a server whose method Poll waits within its caller's budget, and the polls that wait there. */
function pollingServer() {
  const held: (() => void)[] = [];
  const Poll = (_: unknown, caller?: Caller): unknown => {
    if (caller?.canLongPoll?.() === false) return "refused";
    caller?.onParked?.();
    return new Promise((resolve) => held.push(() => resolve("released")));
  };
  return { held, server: serverOf({ Poll, Never: () => new Promise(() => {}), Now: () => "now" }) };
}

test("a server budgets long polls apart, also those of a client that does not mark them", async () => {
  await using world = new World();
  const { held, server } = pollingServer();
  const { address } = await world.listen({ server, limits: { maxInFlight: 2, maxLongPolls: 5 } });
  const end = world.connect(address.port);
  const polls = Array.from({ length: 5 }, () => end.call("Test.Poll", 0));
  expect(await end.call("Test.Poll", 0)).toBe("refused");
  expect(await end.call("Test.Now", 0)).toBe("now");
  for (const release of held.splice(0)) release();
  await Promise.all(polls);
  void end.call("Test.Poll", 0);
  await until(5000, "the budget is free again", () => held.length === 1);
});

test("a client queues long polls beyond its budget, and never sends those that were cancelled", async () => {
  await using world = new World();
  const { held, server } = pollingServer();
  const { address } = await world.listen({ server });
  const end = world.connect(address.port, { limits: { maxInFlight: 4, maxLongPolls: 6 } });
  const polls = Array.from({ length: 10 }, (_, i) => end.call("Test.Poll", 0, longPoll(i === 6 || i === 7)));
  await until(5000, "six polls wait", () => held.length === 6);
  expect(await end.call("Test.Now", 0)).toBe("now");
  expect(end.state().inFlight).toBe(6);
  for (const release of held.splice(0)) release();
  await until(5000, "the last two polls wait", () => held.length === 2);
  for (const release of held.splice(0)) release();
  expect((await Promise.all(polls)).slice(5)).toEqual(["released", null, null, "released", "released"]);
});

test("an urgent call gets past a connection that is full", async () => {
  await using world = new World();
  const { address } = await world.listen({ server: pollingServer().server });
  const end = world.connect(address.port, { limits: { maxInFlight: 4 } });
  for (let i = 0; i < 4; i++) void end.call("Test.Never", 0);
  expect(await until(2000, "a reply", () => end.call("Test.Now", 0, "urgent"))).toBe("now");
  expect(await end.call("Test.Now", 0)).toBeNull();
});
