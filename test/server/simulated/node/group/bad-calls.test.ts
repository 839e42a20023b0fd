// @module-tag slow

// One bad call of a custom state machine fails alone, whatever makes it bad and wherever its client runs.

import { describe, expect, test } from "vitest";

import { RemoteError } from "../../../../../labrpc/index.js";
import { Client, startService } from "../../../../../service/index.js";
import { authorize } from "../../../../../service/server/refusals.js";
import { socketsOf } from "../../../../../sim/internal.js";
import { ServiceCluster } from "../../../../../tools/labs/clusters/service-cluster.js";
import { connectTo } from "../../../../../transport/index.js";
import { withNodes } from "../../../../harness/sim/node-story.js";
import { forSeeds } from "../../../../harness/sim/seeds.js";
import { Tap } from "../../../../harness/sim/tapped-end.js";

const times = (count, make) => Array.from({ length: count }, (_, i) => make(i));
const nested = (levels) => (levels === 0 ? 1 : [nested(levels - 1)]);
const zeros = (count) => times(count, () => 0);

/** Counts its commands. A call's field `fault` names the function that is to throw for it, or to refuse it. */
class Counter {
  count = 0;
  apply(command) {
    this.count++;
    return command.fault === "result" ? new Map() : this.count;
  }
  query(query = "no argument") {
    throwIf(query, "query");
    if (query?.fault === "answer") return new Map();
    // A promise makes the client ask again in a long poll.
    return this.isWaiting ? Promise.resolve([query]) : [query];
  }
  minRules(command) {
    throwIf(command, "minRules");
    return command.fault === "too new" ? 2 : 1;
  }
  snapshot() {
    return [Buffer.from(String(this.count))];
  }
  restore([count]) {
    this.count = Number(Buffer.from(count));
  }
}

function throwIf(call, place): void {
  if (call?.fault === place) throw new TypeError(`a bug in ${place}`);
}

function isValid(call): boolean {
  throwIf(call, "check");
  return call?.fault !== "invalid";
}

/** Each returns a client of the group "own", given the cluster and its leader's id. */
const CLIENTS = {
  leader: (cluster, leader) => cluster.node(leader).rsm("own"),
  follower: (cluster, leader) => cluster.node(1 + (leader % 3)).rsm("own"),
  "other process": (cluster, _leader, options) => {
    const { clock, random } = cluster.runtime;
    const runtime = { clock, random };
    const common = { runtime, sockets: socketsOf(cluster.cluster.client(9)), as: "client", clusterId: "kvraft" };
    const servers = cluster.addresses.map(({ host, port }) =>
      connectTo({ ...common, host, port, secret: cluster.secret }),
    );
    return new Client({ name: "own/Group", servers, runtime, ...options });
  },
};

function withClient(place, tell, options = {}, clientOptions = {}) {
  const start = async (cluster) => {
    const machines = cluster.ids.map(() => new Counter());
    const groupSettings = { own: { isOpen: true, isCommand: isValid, isQuery: isValid } };
    await Promise.all(
      cluster.ids.map((id, i) => cluster.start(id, { stateMachines: { own: machines[i] }, groupSettings })),
    );
    const client = CLIENTS[place](cluster, (await cluster.leader("own")).id, clientOptions);
    await client.submit({});
    await tell(client, machines, cluster.runtime.clock);
  };
  return withNodes(start, { settings: { groups: [] }, ...options });
}

/** Makes ten good calls, a bad one and ten more, at once. Returns the good results, and the bad call's error. */
async function amongGoodCalls(call, bad) {
  const calls = times(21, (i) => call(i === 10 ? bad : { i }, { timeoutMs: 5000 }).catch((error) => error));
  const results = await Promise.all(calls);
  const [error] = results.splice(10, 1);
  return { results, error };
}

const failure = (code, message, maybeApplied = false) => ({
  code,
  message: expect.stringMatching(message),
  maybeApplied,
});
const TOO_MANY = /holds 18000\d values.* the limit on a request's values is 170100/;

describe.each(Object.keys(CLIENTS))("in the %s", (place) => {
  const isRemote = place === "other process";

  test.each([
    ["isCommand refuses", { fault: "invalid" }, failure("HANDLER_FAILED", /isCommand has refused/)],
    ["isCommand throws for", { fault: "check" }, failure("HANDLER_FAILED", /isCommand threw.*a bug in check/)],
    // A node's own client asks its own state machine before it sends.
    [
      "minRules throws for",
      { fault: "minRules" },
      failure(isRemote ? "HANDLER_FAILED" : "INVALID_ARGUMENT", /minRules threw/),
    ],
    ["is too new", { fault: "too new" }, failure("VERSION_TOO_LOW", /needs state machine version 2/)],
    ["is no plain data", { at: new Date(0) }, failure("ENCODE", /instance of Date/)],
    ["is nested too deeply", nested(99), { code: "ENCODE", message: expect.stringMatching(/more than 98 levels/) }],
    ["is null", null, { code: "INVALID_ARGUMENT" }],
    ...(isRemote ? [["has too many values", zeros(180_000), failure("ENCODE", TOO_MANY)]] : []),
  ])("a command that %s fails alone", (_, bad, expected) =>
    withClient(place, async (client) => {
      const { results, error } = await amongGoodCalls((command, options) => client.submit(command, options), bad);
      expect(error).toMatchObject(expected);
      expect([...results, await client.submit({})]).toEqual(times(21, (i) => i + 2));
    }),
  );

  test("a command whose result is no plain data is applied, and loses only its own result", () =>
    withClient(place, async (client) => {
      const { results, error } = await amongGoodCalls((command) => client.submit(command), { fault: "result" });
      expect(error).toMatchObject({ code: "BAD_REPLY", maybeApplied: true });
      expect(results).toEqual(times(21, (i) => i + 2).toSpliced(10, 1));
    }));

  test.each([
    ["isQuery refuses", { fault: "invalid" }, "HANDLER_FAILED"],
    ["isQuery throws for", { fault: "check" }, "HANDLER_FAILED"],
    ["query throws for", { fault: "query" }, "HANDLER_FAILED"],
    ["has an answer that is no plain data", { fault: "answer" }, "HANDLER_FAILED"],
    ["is no plain data", { at: new Date(0) }, "ENCODE"],
    ["is nested too deeply", nested(99), "ENCODE"],
    ...(isRemote ? [["has too many values", zeros(180_000), "ENCODE"]] : []),
  ])("a query that %s fails alone", (_, bad, code) =>
    withClient(place, async (client) => {
      const { results, error } = await amongGoodCalls((query, options) => client.query(query, options), bad);
      expect(error).toMatchObject({ code });
      expect(results).toEqual(times(21, (i) => [{ i }]).toSpliced(10, 1));
    }),
  );

  test.each([false, true])("a query without an argument gets undefined, unlike null (it waits: %s)", (isWaiting) =>
    withClient(place, async (client, machines) => {
      for (const machine of machines) machine.isWaiting = isWaiting;
      const answers = await Promise.all([client.query("a"), client.query(), client.query(null), client.query()]);
      expect(answers).toEqual([["a"], ["no argument"], [null], ["no argument"]]);
    }),
  );

  test("a command and a query may have the 98 levels that the error names", () =>
    withClient(place, async (client) => {
      expect(await client.submit(nested(98))).toBe(2);
      expect(await client.query(nested(97))).toEqual(nested(98));
    }));

  test("bad commands fail alone among pipelined requests", () =>
    withClient(
      place,
      async (client, _machines, clock) => {
        const bad = [{ fault: "invalid" }, nested(99)];
        const submit = async (i) => {
          await clock.sleep(5 * i);
          return client.submit(i % 25 === 12 ? bad[i % 2] : {}).catch(() => "failed");
        };
        const results = await Promise.all(times(200, submit));
        expect(results.filter((result) => result !== "failed")).toEqual(times(192, (i) => i + 2));
      },
      { conditions: { delayMs: [20, 30] } },
    ));
});

test("with sizeOf, a command that is nested too deeply only within its request fails alone", () =>
  withClient(
    "other process",
    async (client) => {
      const { results, error } = await amongGoodCalls(
        (command, options) => client.submit(command, options),
        nested(99),
      );
      expect(error).toMatchObject(failure("ENCODE", /nested more than/));
      expect(results).toEqual(times(20, (i) => i + 2));
    },
    {},
    { sizeOf: () => 10 },
  ));

test("commands that have too many values only together are all applied", () =>
  withClient(
    "other process",
    async (client) => {
      const results = await Promise.all(times(8, () => client.submit(zeros(50_000), { timeoutMs: 5000 })));
      expect(results).toEqual(times(8, (i) => i + 2));
    },
    {},
    { sizeOf: () => 1 },
  ));

test.each(["leader", "follower"])("the %s's own client takes a command of any number of values", (place) =>
  withClient(place, async (client) => expect(await client.submit(zeros(180_000))).toBe(2)),
);

test("a guard that throws denies only that call", () => {
  const check = (_caller, call) => (throwIf(call, "guard"), null);
  const request = { kind: "write", calls: [{}, { fault: "guard" }, {}], caller: { name: "ada" } };
  const [, , denials] = authorize(1, { command: check, query: check }, request);
  expect(denials).toEqual([[1, expect.stringContaining("a bug in guard"), "HANDLER_FAILED"]]);
});

describe("over labrpc", () => {
  const story = (tell, options = {}) =>
    forSeeds(1, async (runtime) => {
      const start = (context) =>
        startService({ ...context, name: "Own", stateMachine: new Counter(), maxRaftState: -1, runtime, ...options });
      const tap = new Tap(new ServiceCluster(runtime, 1, start).clientEnds());
      const client = new Client({ name: "Own", servers: tap.ends, runtime });
      await client.submit({});
      await tell(client, tap);
    });

  test("a command may have any number of values", () =>
    story(async (client) => expect(await client.submit(zeros(180_000))).toBe(2)));

  test("a refused command may have been applied if an earlier copy was sent", () =>
    story(
      async (client, tap) => {
        tap.onReply = () => ((tap.onReply = (reply) => reply), null);
        const error = await client.submit({ fault: "invalid" }).catch((caught) => caught);
        expect(error).toBeInstanceOf(RemoteError);
        expect(error).toMatchObject({ code: "HANDLER_FAILED", maybeApplied: true });
      },
      { isCommand: isValid },
    ));
});
