// @module-tag quick

import { expect, test } from "vitest";

import { Client, Status } from "../../service/internal.js";
import { Route } from "../../service/client/route.js";
import { simulate } from "../../sim/index.js";
import { SEED } from "../harness/runner/depth.js";

/** Returns the endpoints that a request is sent to, given each server's leader hint (or null). */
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

test("tries each server once per round, whatever their leader hints say", () => {
  expect(ask([1, 0, null], false).toSorted()).toEqual([0, 1, 2]);
  expect(ask([null, 0, 0, 0], false).toSorted()).toEqual([0, 1, 2, 3]);
});

test.each([0, 1])("a client follows a hint to a leader that it has never contacted, when ids start at %i", (first) => {
  const route = new Route(7);
  route.learn(first);
  route.moveOn(first + 5);
  expect(route.target).toBe(5);
});

test("a client finds the leader within a round, in whatever order its servers are listed", () => {
  const servers = [3, 0, 40, 1, 2];
  for (const leader of servers) {
    const route = new Route(servers.length);
    while (servers[route.target] !== leader) {
      route.learn(servers[route.target] as number);
      expect(route.moveOn(leader)).toBe(false);
    }
  }
});

test("a client returns to a candidate as soon as another server names it", () =>
  simulate({ seed: SEED }, async (runtime) => {
    const asked: number[] = [];
    const servers = [0, 1, 2, 3, 4].map((id) => ({
      async call<Reply>(): Promise<Reply> {
        const leader = asked.push(id) > 1 ? 0 : null;
        return (id === leader ? [Status.ok, id, [1]] : [Status.notLeader, id, leader]) as Reply;
      },
    }));
    await new Client<never, never, string>({ name: "Electing", servers, runtime }).query("anything");
    expect(asked).toEqual([0, 1, 0]);
  }));

test("a large request retries the hinted leader before it tries all other servers", () => {
  expect(ask([null, 0, 0, 0], true).slice(0, 3)).toEqual([0, 1, 0]);
  // It returns only once, so two servers that name each other cannot hide the third.
  expect(ask([1, 0, null], true).toSorted()).toEqual([0, 0, 1, 2]);
});

test("a client that has adapted its timeout to a slow server sends each request once", () =>
  simulate({ seed: SEED }, async (runtime) => {
    let calls = 0;
    const call = async <Reply>(): Promise<Reply> => {
      calls++;
      await runtime.clock.sleep(1400);
      return [Status.ok, 0, [1]] as Reply;
    };
    const client = new Client<never, never, string>({ name: "Slow", servers: [{ call }], runtime });
    await client.query("first");
    calls = 0;
    for (let i = 0; i < 5; i++) await client.query("later");
    expect(calls).toBe(5);
  }));
