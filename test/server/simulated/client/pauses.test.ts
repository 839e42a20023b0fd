// @module-tag quick
// A pause of the client's own process does not count as time in which the cluster was unreachable.

import { describe, expect, test } from "vitest";

import { forkRandom, sleepOn, type Clock } from "../../../../runtime/index.js";
import { connect, MemberChangeError, type ClientOptions, type KvClient } from "../../../../server/index.js";
import { NameServer, socketsOf } from "../../../../sim/internal.js";
import type { NodeCluster } from "../../../../tools/sweep/nodes/index.js";
import { collect } from "../../../harness/backups.js";
import { withNodes } from "../../../harness/sim/node-story.js";

/** Connects a client whose timers wait during a pause. Its packets are lost meanwhile, so no handshake can finish. */
function pausable(cluster: NodeCluster, options: Partial<ClientOptions> = {}) {
  const base = cluster.runtime.clock;
  let resumed: Promise<void> | undefined;
  const clock: Clock = {
    now: () => base.now(),
    setTimeout(fn, ms) {
      const fire = (): void => {
        if (resumed !== undefined) void resumed.then(() => base.setTimeout(fire, 0));
        else if (!timer.isCleared) fn();
      };
      const timer = { isCleared: false, handle: base.setTimeout(fire, ms) };
      return timer;
    },
    clearTimeout(timer) {
      base.clearTimeout(Object.assign(timer, { isCleared: true })["handle"]);
    },
    sleep: (ms, signal) => sleepOn(clock, ms, signal),
  };
  const runtime = { clock, random: forkRandom(cluster.runtime.random, "client") };
  const sockets = socketsOf(cluster.cluster.client(0));
  const client = connect({ nodes: cluster.addresses, secret: cluster.secret, ...options, runtime, sockets });
  const pause = async (ms: number): Promise<void> => {
    const links = cluster.cluster.clientLinks(0, 0);
    for (const link of links) link.cut();
    // The first calls are sent before the pause begins.
    await base.sleep(1);
    await (resumed = base.sleep(ms).then(() => (resumed = undefined)));
    for (const link of links) link.heal();
  };
  return { client, pause };
}

const withNode = (tell: (cluster: NodeCluster) => Promise<void>) => withNodes(tell, { nodes: 1 });
const addressOf = ({ addresses: [{ host, port }] }: NodeCluster) => `${host}:${port}`;

const DRY_RUN = { dryRun: true };
/** A refusal with this code shows that a node has answered. */
const refused = (code: string, call: Promise<unknown>) => expect(call).rejects.toMatchObject({ code });

const CALLS: Record<string, (client: KvClient) => Promise<unknown>> = {
  "clerk.get": (client) => client.clerk.get("k"),
  "clerk.follow": (client) => client.clerk.follow("k")[Symbol.asyncIterator]().next(),
  makeClerk: (client) => client.makeClerk().get("k"),
  ready: (client) => client.ready(),
  status: async (client) => expect(await client.status()).toMatchObject([{ error: null }]),
  canStop: async (client) => expect((await client.canStop(1)).reasons).toHaveLength(2),
  snapshot: (client) => client.snapshot(1),
  transferLeadership: (client) => client.transferLeadership(1),
  verify: async (client) => expect(await client.verify()).toMatchObject({ isIntact: true }),
  backup: (client) => collect(client.backup()),
  "users.list": (client) => client.users.list(),
  "users.set": (client) => client.users.set("ann"),
  "users.remove": (client) => refused("NO_SUCH_USER", client.users.remove("ann")),
  "members.list": (client) => client.members.list(),
  "members.add": (client) => expect(client.members.add("2=node2:7001", DRY_RUN)).rejects.toThrow(MemberChangeError),
  "members.remove": (client) => expect(client.members.remove(1, DRY_RUN)).rejects.toThrow(MemberChangeError),
  "members.replace": (client) => expect(client.members.replace(1)).resolves.toMatchObject({ isNew: false }),
  "shards.init": (client) => refused("GROUP_IN_USE", client.shards.init()),
  "shards.join": (client) => refused("NOT_SHARDED", client.shards.join("east", "east:7001")),
  "shards.leave": (client) => refused("NOT_SHARDED", client.shards.leave("east")),
  "shards.move": (client) => refused("NOT_SHARDED", client.shards.move(0, "east")),
  "shards.status": (client) => refused("NOT_SHARDED", client.shards.status()),
  "shards.where": (client) => refused("NOT_SHARDED", client.shards.where("k")),
};
/** These need no answer from a node. */
const LOCAL = ["nodes", "whyNot", "close"];
const INTERNAL = [
  "statusOfAll",
  ...["readable", "isOperator", "read", "addRetiredKeys", "apply"].map((name) => `users.${name}`),
  "members.follow",
  ...["controller", "isSharded", "groups", "connectTo"].map((name) => `shards.${name}`),
];

const methodsOf = (object: object): string[] =>
  Object.getOwnPropertyNames(Object.getPrototypeOf(object)).filter((name) => name !== "constructor");

test("the table has every call of the client", () =>
  withNode(async (cluster) => {
    const { client } = pausable(cluster);
    // All calls of a clerk share one way to connect.
    const parts = Object.entries(client).filter(([name]) => name !== "clerk");
    const calls = parts.flatMap(([name, part]) => methodsOf(part).map((method) => `${name}.${method}`));
    const listed = [...Object.keys(CALLS), ...LOCAL, ...INTERNAL].filter((name) => !name.startsWith("clerk."));
    expect([...methodsOf(client), ...calls].sort(), "add the new call to CALLS").toEqual(listed.sort());
  }));

describe.each(Object.keys(CALLS))("%s works although the process pauses", (name) => {
  test.each(["just after connect", "while it waits for a reply"])("%s", (when) =>
    withNode(async (cluster) => {
      await (await cluster.start(1)).clerk.put("k", "v");
      const { client, pause } = pausable(cluster, { nodes: addressOf(cluster) });
      if (when !== "just after connect") await client.ready();
      await Promise.all([pause(when === "just after connect" ? 60_000 : 6000), CALLS[name](client)]);
      expect(await client.clerk.get("k")).toBe("v");
    }),
  );
});

test("a backup goes on after a pause between two pieces", () =>
  withNode(async (cluster) => {
    await (await cluster.start(1)).clerk.put("k", "v");
    const { client, pause } = pausable(cluster);
    let paused: Promise<void> | undefined;
    // The file begins with three parts that hold no piece.
    let parts = 0;
    for await (const _ of client.backup()) if (++parts === 3) paused = pause(31_000);
    await expect(paused).resolves.toBeUndefined();
  }));

test("a pause after the last attempt has failed does not count towards connectTimeoutMs", () =>
  withNode(async (cluster) => {
    const { client, pause } = pausable(cluster, { connectTimeoutMs: 10_000 });
    const put = client.clerk.put("k", "v");
    await cluster.runtime.clock.sleep(5000);
    await Promise.all([pause(60_000), cluster.start(1), put]);
    expect(await client.clerk.get("k")).toBe("v");
  }));

test("a pause during a slow DNS lookup does not count either", () =>
  withNode(async (cluster) => {
    await cluster.start(1);
    new NameServer(cluster.cluster.network).outcomeOf = () => ({ delayMs: 7000 });
    const { client, pause } = pausable(cluster);
    await Promise.all([pause(60_000), client.ready()]);
    expect(client.whyNot()).toBe("");
  }));

test.each([0, 60_000])("with a pause of %i ms, a cluster that is down is unreachable after 5 s of running", (ms) =>
  withNode(async (cluster) => {
    const { client, pause } = pausable(cluster);
    if (ms > 0) void pause(ms);
    await expect(client.ready()).rejects.toMatchObject({ code: "UNAVAILABLE" });
    expect(cluster.runtime.clock.now() - ms).toBeCloseTo(5000, ms === 0 ? 2 : -2.5);
  }),
);

test("a pause counts towards a caller's own timeoutMs", () =>
  withNode(async (cluster) => {
    await cluster.start(1);
    const { client, pause } = pausable(cluster, { nodes: addressOf(cluster) });
    const limit = { timeoutMs: 5000 };
    await Promise.all([
      pause(6000),
      expect(client.clerk.get("k", limit)).rejects.toMatchObject({ code: "TIMEOUT" }),
      expect(client.ready(limit)).rejects.toMatchObject({ code: "UNAVAILABLE" }),
      expect(client.status(limit)).rejects.toMatchObject({ code: "UNAVAILABLE" }),
      expect(client.users.list(limit)).rejects.toMatchObject({ code: "UNAVAILABLE" }),
      refused("UNAVAILABLE", client.canStop(1, limit)),
      refused("UNAVAILABLE", client.snapshot(1, limit)),
      refused("UNAVAILABLE", client.transferLeadership(1, limit)),
      refused("TIMEOUT", client.verify(limit)),
      refused("TIMEOUT", client.members.remove(1, limit)),
      expect(collect(client.backup({ requestTimeoutMs: 5000 }))).rejects.toThrow("no node has answered within 5000 ms"),
    ]);
  }));
