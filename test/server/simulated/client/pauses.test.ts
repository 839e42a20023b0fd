// @module-tag slow
// A pause of the client's own process does not count as time in which the cluster was unreachable.

import { describe, expect, test } from "vitest";

import { CALLS as CLERK_CALLS } from "../../../../kvraft/client/call-table.js";
import { MemberChangeError, type KvClient } from "../../../../server/index.js";
import { NameServer } from "../../../../sim/internal.js";
import type { NodeCluster } from "../../../../tools/sweep/nodes/index.js";
import { collect } from "../../../harness/backups.js";
import { CALL_SAMPLES, sampleArguments } from "../../../harness/samples.js";
import { withNodes } from "../../../harness/sim/node-story.js";
import { pausable } from "../../../harness/sim/pausable-client.js";
import { folderIn, ShardedNodes } from "../../../harness/sim/sharded-nodes.js";

const withNode = (tell: (cluster: NodeCluster) => Promise<void>) => withNodes(tell, { nodes: 1 });
const addressOf = ({ addresses: [{ host, port }] }: NodeCluster) => `${host}:${port}`;

const DRY_RUN = { dryRun: true };
/** A refusal with this code shows that a node has answered. */
const refused = (code: string, call: Promise<unknown>) => expect(call).rejects.toMatchObject({ code });

const OPERANDS = { key: "f/k", value: "1", prefix: "f/", name: "f/lock" };
/** The options that the samples of the clerk's calls need here. */
const OPTIONS: Record<string, object[]> = {
  lease: [{ folder: "f" }],
  withLock: [{ ttlMs: 120_000 }],
  watch: [{ from: 1 }],
};

async function callClerk({ clerk }: KvClient, name: string): Promise<unknown> {
  if (name === "every") return new Promise((resolve) => clerk.every("f/job", 1000, resolve));
  const result = await clerk[name](...sampleArguments(CALL_SAMPLES[name], OPERANDS, ...(OPTIONS[name] ?? [])));
  return result?.[Symbol.asyncIterator]?.().next();
}

const clerkCalls = Object.keys(CALL_SAMPLES).filter((name) => !CLERK_CALLS[name].closes);

const CALLS: Record<string, (client: KvClient) => Promise<unknown>> = {
  ...Object.fromEntries(clerkCalls.map((name) => [`clerk.${name}`, (client: KvClient) => callClerk(client, name)])),
  makeClerk: (client) => client.makeClerk().get("k"),
  rsm: (client) => refused("UNKNOWN_SERVICE", client.rsm("absent").submit(1)),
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
const LOCAL = ["nodes", "describeOutage", "close", "clerk.close"];
const INTERNAL = [
  "statusOfAll",
  ...["readable", "isOperator", "read", "addRetiredKeys", "apply"].map((name) => `users.${name}`),
  "members.follow",
  ...["controller", "isSharded", "groups", "connectTo"].map((name) => `shards.${name}`),
];

/** Returns the names of an object's methods and getters, also of inherited ones, and of the functions in its fields. */
function methodsOf(object: object): string[] {
  const names = Object.keys(object).filter((name) => typeof object[name] === "function");
  for (let each = Object.getPrototypeOf(object); each !== Object.prototype; each = Object.getPrototypeOf(each)) {
    names.push(...Object.getOwnPropertyNames(each));
  }
  return [...new Set(names)].filter((name) => name !== "constructor");
}

test("the table has every call of the client", () =>
  withNode(async (cluster) => {
    const { client } = pausable(cluster);
    const calls = Object.entries(client).flatMap(([name, part]) => methodsOf(part).map((each) => `${name}.${each}`));
    // test/kvraft/samples.test.ts reports a method of the clerk that has no sample.
    const unsampled = Object.keys(CLERK_CALLS).flatMap((name) => (name in CALL_SAMPLES ? [] : `clerk.${name}`));
    const listed = [...Object.keys(CALLS), ...LOCAL, ...INTERNAL, ...unsampled];
    expect([...methodsOf(client), ...calls].sort(), "add the new call to CALLS").toEqual(listed.sort());
  }));

describe.each(Object.keys(CALLS))("%s works although the process pauses", (name) => {
  test.each(["just after connect", "while it waits for a reply"])("%s", (when) =>
    withNode(async (cluster) => {
      const { clerk } = await cluster.start(1);
      await Promise.all([clerk.put("k", "v"), clerk.put("f/k", "1")]);
      const { client, pause } = pausable(cluster, { nodes: addressOf(cluster) });
      if (when !== "just after connect") await client.ready();
      await Promise.all([pause(when === "just after connect" ? 60_000 : 6000), CALLS[name](client)]);
      expect(await client.clerk.get("k")).toBe("v");
    }),
  );
});

interface ShardedCall {
  /** Prepares the store for each run of `call`. */
  readonly before?: (operator: KvClient) => Promise<unknown>;
  readonly call?: (client: KvClient) => Promise<unknown>;
  /** A pause that outlasts the call's default timeouts. */
  readonly pauseMs?: number;
}

/** How a call differs in a sharded store. The others run there as `CALLS` has them. */
const SHARDED: Record<string, ShardedCall> = {
  backup: { pauseMs: 31_000 },
  "users.set": { call: (client) => client.users.set("ann", { newSecret: true }) },
  "users.remove": { before: ({ users }) => users.set("ann"), call: (client) => client.users.remove("ann") },
  "shards.init": { call: (client) => refused("ALREADY_SHARDED", client.shards.init()) },
  "shards.join": {
    before: ({ shards }) => shards.leave("west"),
    call: (client) => client.shards.join("west", "s2:7000"),
  },
  "shards.leave": {
    call: async ({ shards }) => {
      const abandoning = shards.leave("west", { abandon: true, dryRun: true });
      await expect(abandoning).rejects.toThrow(/is not lost: it replies|ECONNRESET/);
    },
    pauseMs: 11_000,
  },
  "shards.move": {
    before: async ({ shards, clerk }) => {
      await clerk.put(`${folderIn(0)}/k`, "v");
      await shards.move(0, "west");
    },
    call: async ({ shards }) => expect((await shards.move(0, "east")).moves).toMatchObject([{ keys: 1 }]),
  },
  "shards.status": {
    call: async ({ shards }) =>
      expect((await shards.status()).groups).toMatchObject([{ error: null }, { error: null }]),
  },
  "shards.where": { call: (client) => client.shards.where("k") },
};

/** Runs a call again and again, and pauses the process at the start of its first timeout, its second, and so on. */
async function pauseAtEachTimeout(cluster: NodeCluster, operator: KvClient, { before, call, pauseMs }: ShardedCall) {
  for (let nth = 1; ; nth++) {
    await operator.clerk.put("f/k", "1");
    await before?.(operator);
    const { client, pause, onTimeout } = pausable(cluster, { nodes: addressOf(cluster) });
    await client.ready();
    let timeouts = 0;
    let paused: Promise<void> | undefined;
    onTimeout(() => void (++timeouts === nth && (paused = pause(pauseMs ?? 6000))));
    // A node may close a silent connection, and a write that was in flight on it is not sent again.
    await call!(client).catch((error: Error) =>
      expect(error.message).toMatch(/^the connection failed: read ECONNRESET/),
    );
    onTimeout(() => {});
    await paused;
    await client.close();
    if (paused === undefined) return;
  }
}

test.each(Object.keys(CALLS))("%s works in a sharded store, at whichever step it pauses", { tags: ["slow"] }, (name) =>
  withNodes(
    async (cluster) => {
      const operator = await new ShardedNodes(cluster).startStore();
      await pauseAtEachTimeout(cluster, operator, { call: CALLS[name], ...SHARDED[name] });
    },
    { limitMs: 3_600_000 },
  ),
);

test("leadership goes to another node, at whichever step the client pauses", { tags: ["slow"] }, () =>
  withNodes(async (cluster) => {
    await cluster.startAll();
    const call = async (client: KvClient): Promise<void> => {
      const target = ((await cluster.leader()).id % 3) + 1;
      expect(await client.transferLeadership(target)).toBe(target);
    };
    await pauseAtEachTimeout(cluster, cluster.connect(), { call });
  }),
);

test("a later request of users.set has 5 s for connecting again and for its reply together", { tags: ["slow"] }, () =>
  withNodes(async (cluster) => {
    const nodes = new ShardedNodes(cluster);
    await nodes.startStore();
    const { client, onTimeout } = pausable(cluster, { nodes: addressOf(cluster) });
    const [toMap, toEast] = [0, 1].map((server) => cluster.cluster.clientLinks(0, server));
    // The map's node dies while the call waits for another group.
    for (const link of toEast) link.cut();
    const failure = client.users.set("ann").catch((error: Error) => error.message);
    await nodes.sleep(500);
    cluster.crash(1, false);
    for (const link of toEast) link.heal();
    await nodes.sleep(4000);
    onTimeout(() => {
      if (client.describeOutage() === "") for (const link of toMap) link.cut();
    });
    await nodes.start([1]);
    expect(await failure).toMatch(/^no answer within [1-3]?\d{3} ms/);
  }),
);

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
    expect(client.describeOutage()).toBe("");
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
