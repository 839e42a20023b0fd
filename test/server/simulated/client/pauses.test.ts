// @module-tag quick
// A pause of the client's own process does not count as time in which the cluster was unreachable.

import { expect, test } from "vitest";

import { forkRandom, sleepOn, type Clock } from "../../../../runtime/index.js";
import { connect, type ClientOptions, type KvClient } from "../../../../server/index.js";
import { NameServer, socketsOf } from "../../../../sim/internal.js";
import type { NodeCluster } from "../../../../tools/sweep/nodes/index.js";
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

const CALLS: Record<string, (client: KvClient) => Promise<unknown>> = {
  get: (client) => client.clerk.get("k"),
  follow: (client) => client.clerk.follow("k")[Symbol.asyncIterator]().next(),
  ready: (client) => client.ready(),
  status: async (client) => expect(await client.status()).toMatchObject([{ error: null }]),
  canStop: (client) => client.canStop(1),
  snapshot: (client) => client.snapshot(1),
  transferLeadership: (client) => client.transferLeadership(1),
  "users.list": (client) => client.users.list(),
  "users.set": (client) => client.users.set("ann"),
  "members.list": (client) => client.members.list(),
};

test.each(Object.keys(CALLS))("%s works although the process pauses just after connect", (name) =>
  withNode(async (cluster) => {
    await (await cluster.start(1)).clerk.put("k", "v");
    const { client, pause } = pausable(cluster, { nodes: addressOf(cluster) });
    await Promise.all([pause(60_000), CALLS[name](client)]);
    expect(await client.clerk.get("k")).toBe("v");
  }),
);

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
    ]);
  }));
