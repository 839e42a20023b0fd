// @module-tag slow
// A program passes a `timeoutMs` of null or NaN if its setting is missing. Each call of `connect`'s client either
// treats that as left out, or refuses it as the releases do.

import { describe, expect, test } from "vitest";

import type { KvClient } from "../../../../server/index.js";
import type { NodeCluster } from "../../../../tools/sweep/nodes/index.js";
import { collect } from "../../../harness/backups.js";
import { CALL_SAMPLES, onKey, sampleArguments } from "../../../harness/samples.js";
import { nodeStory } from "../../../harness/sim/node-story.js";
import { TABLE } from "../../../repo/options-table.js";

type Calls = Record<string, (client: KvClient, options: object) => Promise<unknown>>;

const DEFAULTING: Calls = {
  "KvClient.ready": (client, options) => client.ready(options),
  "KvClient.status": async (client, options) => (await client.status(options)).map(({ status }) => status?.id),
  "KvClient.canStop": async (client, options) => (await client.canStop(1, options)).canStop,
  "KvClient.transferLeadership": (client, options) => client.transferLeadership(undefined, options).then(Boolean),
  "KvClient.snapshot": async (client, options) => (await client.snapshot(1, options)).id,
  "KvClient.verify": async (client, options) => (await client.verify(options)).isIntact,
  "ClusterUsers.set": ({ users }, options) => users.set("web", {}, options).then(Boolean),
  "ClusterUsers.list": ({ users }, options) => users.list(options).then(Array.isArray),
  "ClusterUsers.remove": ({ users }, options) => users.remove("web", options),
  "ClusterMembers.list": async ({ members }, options) => (await members.list(options)).members.length,
  "ClusterMembers.add": ({ members }, options) => members.add("4=s4:7004", { ...options, dryRun: true }),
  "ClusterMembers.remove": ({ members }, options) => members.remove(3, { ...options, dryRun: true }),
  "ClusterMembers.replace": ({ members }, options) => members.replace(3, undefined, { ...options, dryRun: true }),
};

// `close` works whatever it is passed.
const { close: _close, ...CHECKED_SAMPLES } = CALL_SAMPLES;

const REFUSING: Calls = {
  "KvClient.backup": (client, options) => collect(client.backup(options)),
  "KvClient.rsm": (client, options) => client.rsm("own").query(null, options),
  "ClusterShards.init": ({ shards }, options) => shards.init(options),
  "ClusterShards.join": ({ shards }, options) => shards.join("east", "s4:7004", options),
  "ClusterShards.leave": ({ shards }, options) => shards.leave("east", options),
  "ClusterShards.move": ({ shards }, options) => shards.move(0, "east", options),
  "ClusterShards.status": ({ shards }, options) => shards.status(options),
  "ClusterShards.where": ({ shards }, options) => shards.where("key", options),
  "ClusterShards.isSharded": ({ shards }, options) => shards.isSharded(options),
  "ClusterShards.groups": ({ shards }, options) => shards.groups(options),
  ...Object.fromEntries(
    Object.entries(CHECKED_SAMPLES).map(([name, sample]) => [
      `Clerk.${name}`,
      async (client: KvClient, options: object) => {
        const result = await client.makeClerk()[name](...sampleArguments(sample, onKey("k"), options));
        return await result?.[Symbol.asyncIterator]?.().next();
      },
    ]),
  ),
};

/** Makes each call on a new client, and returns its result or the code of its error. */
async function outcomesOf(cluster: NodeCluster, calls: Calls, options: object): Promise<Record<string, unknown>> {
  const outcomes: Record<string, unknown> = {};
  for (const [name, call] of Object.entries(calls)) {
    await using client = cluster.connect();
    outcomes[name] = await call(client, options).catch(({ code }) => code);
  }
  return outcomes;
}

test("every call that takes options has a row", () => {
  const ofClient = Object.keys(TABLE).filter((name) => /^(KvClient|Cluster\w+|Clerk)\.\w+$/.test(name));
  expect(Object.keys({ ...DEFAULTING, ...REFUSING }).sort()).toEqual(ofClient.sort());
});

describe.each([null, NaN])("a timeoutMs of %s", (timeoutMs) => {
  test(
    "counts as left out on a healthy cluster",
    nodeStory(async (cluster) => {
      const expected = await outcomesOf(cluster, DEFAULTING, {});
      expect(expected).toMatchObject({ "KvClient.status": [1, 2, 3], "ClusterUsers.set": true });
      expect(await outcomesOf(cluster, DEFAULTING, { timeoutMs })).toEqual(expected);
    }),
  );

  test(
    "does not lift the default timeout if no node answers",
    nodeStory(async (cluster) => {
      for (const id of cluster.ids) cluster.crash(id);
      const expected = await outcomesOf(cluster, DEFAULTING, {});
      expect(expected).toMatchObject({ "KvClient.transferLeadership": "UNAVAILABLE" });
      expect(await outcomesOf(cluster, DEFAULTING, { timeoutMs })).toEqual(expected);
    }),
  );

  test(
    "is refused by the Clerk, by backups and by the calls for shards",
    nodeStory(async (cluster) => {
      // `follow` has no such option, and only warns of it.
      const { "Clerk.follow": _follow, ...calls } = REFUSING;
      const outcomes = await outcomesOf(cluster, calls, { timeoutMs });
      expect(Object.entries(outcomes).filter(([, code]) => code !== "INVALID_ARGUMENT")).toEqual([]);
    }),
  );
});
