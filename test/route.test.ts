import { expect, test } from "vitest";

import { Client, Status } from "../service/index.js";
import { Route } from "../service/route.js";
import { simulate } from "../sim/index.js";

/** Which ends a request is sent to, where the servers answer like this: what they say of the leader, or null. */
function ask(hints: readonly (number | null)[], isLarge: boolean): number[] {
  const route = new Route(hints.length);
  const asked: number[] = [];
  for (let round = 0; round < 2; round++) {
    route.begin();
    asked.length = 0;
    for (let isOver = false; !isOver;) {
      asked.push(route.target);
      route.learn(route.target);
      isOver = route.moveOn(hints[route.target] as number | null, isLarge);
    }
  }
  return asked;
}

test("each server is asked once a round, whatever they say of one another", () => {
  expect(ask([1, 0, null], false).toSorted()).toEqual([0, 1, 2]);
  expect(ask([null, 0, 0, 0], false).toSorted()).toEqual([0, 1, 2, 3]);
});

test("a large request goes back to the leader that others name, before it goes to all of them", () => {
  expect(ask([null, 0, 0, 0], true).slice(0, 3)).toEqual([0, 1, 0]);
  // Once: two that name each other cannot hide the third.
  expect(ask([1, 0, null], true).toSorted()).toEqual([0, 0, 1, 2]);
});

test("a client that has seen how slow its server is sends each request once", () =>
  simulate({ seed: 1 }, async (runtime) => {
    let calls = 0;
    const call = async <Reply>(): Promise<Reply> => {
      calls++;
      await runtime.clock.sleep(1400);
      return [Status.ok, 0, [1]] as Reply;
    };
    const client = new Client<never, never, string>({ name: "Slow", servers: [{ call }], runtime });
    await client.ask("first");
    calls = 0;
    for (let i = 0; i < 5; i++) await client.ask("later");
    expect(calls).toBe(5);
  }));
