// @module-tag slow

// The etcd services of whole nodes in virtual time, and their native port, while the group of users has no leader or no
// majority.

import { describe, expect, test } from "vitest";

import type { Call, Services } from "../../etcd/rpc.js";
import { METHODS, type MethodName } from "../../etcd/wire/methods.js";
import { ENGINE_NAMES } from "../../server/config/settings.js";
import { connectTo, type GroupWatcher } from "../../server/internal.js";
import { GROUP_SERVICE, groupEnd } from "../../server/protocol/group-routes.js";
import { Client } from "../../service/index.js";
import { socketsOf } from "../../sim/internal.js";
import type { NodeCluster } from "../../tools/sweep/nodes/index.js";
import { testVariants } from "../harness/runner/variants.js";
import { socketlessEtcd } from "../harness/sim/etcd-ports.js";
import { callOf } from "../harness/sim/etcd-story.js";
import { withNodes } from "../harness/sim/node-story.js";

const TIMEOUT = "etcdserver: request timed out";
const READ = { key: "app/k", serializable: true };
const makeCounter = () => ({ apply: () => 1, query: () => 1, snapshot: () => [], restore: () => {} });

/** Starts three nodes with the user "web". While `stale` has a node's id, that node cannot confirm its users. */
async function scene(cluster: NodeCluster) {
  const ports = new Map<number, Services>();
  const stale = new Set<number>();
  const start = (id: number) => {
    const engine: GroupWatcher["engine"] = (make) => (options) => {
      const log = make(options);
      const lag = log.lag!.bind(log);
      return Object.assign(log, { lag: () => (stale.has(id) ? { ms: Infinity, isCurrent: false } : lag()) });
    };
    return cluster.start(id, {
      ...socketlessEtcd((services) => ports.set(id, services)),
      stateMachines: { counter: makeCounter() },
      groupSettings: { counter: { isOpen: true } },
      watch: (group) => (group === "users" ? { storage: (s) => s, state: (s) => s, engine } : undefined),
    });
  };
  await Promise.all(cluster.ids.map(start));
  const owner = cluster.connect();
  const secret = (await owner.users.set("web", { read: ["app/"], write: ["app/"] }))!;
  await owner.clerk.put("app/k", "old");

  const callAs = async (id: number, token: string, { signal } = callOf()): Promise<Call> => {
    const credentials = { ...callOf().credentials, token };
    const rights = ports.get(id)!.identify(credentials);
    return callOf({ credentials, signal, rights: typeof rights === "function" ? await rights(signal) : rights });
  };
  const withDefaults = (name: MethodName, request: object) => ({ ...METHODS[name].request.defaults, ...request });
  const logIn = async (id: number, name: string, password: string) =>
    (await ports.get(id)!.authenticate({ name, password }, callOf())).token;
  const tokens = { web: await logIn(1, "web", secret), root: await logIn(1, "root", cluster.secret) };
  const call = async (id: number, name: MethodName, request = {}, token = tokens.web, base = callOf()) =>
    ports.get(id)![name](withDefaults(name, request), await callAs(id, token, base));
  /** Returns the messages of a stream, and then its error, as they arrive. */
  const stream = async (name: MethodName, request: object) => {
    const received = [];
    const out = { send: (message) => received.push(message) > 0, end: (error) => received.push(error) };
    const inbound = ports.get(1)![name]({ ...out, pause() {}, resume() {} }, await callAs(1, tokens.web));
    inbound.onRequest(withDefaults(name, request));
    return received;
  };
  const valueAt = async (id: number, token = tokens.web) => (await call(id, "range", READ, token)).kvs[0].value;
  const sleep = (ms: number) => cluster.runtime.clock.sleep(ms);
  await sleep(500);
  return { owner, secret, tokens, stale, start, logIn, call, stream, valueAt, sleep };
}

const WATCH = {
  createRequest: { key: "app/", rangeEnd: "app0", startRevision: 0, filters: [], watchId: 0 },
};
const NO_OP = { requestRange: null, requestDeleteRange: null, requestTxn: null };
const leaderOf = (name: string) => ({ name, key: `${name}/7`, rev: 1, lease: 7 });

/** A request that "web" may make, for each method that needs confirmed users. */
const REQUESTS = {
  range: { key: "app/k" },
  put: { key: "app/put" },
  deleteRange: { key: "app/none" },
  txn: { success: [{ ...NO_OP, requestPut: { ...METHODS.put.request.defaults, key: "app/txn" } }] },
  compact: { revision: 1 },
  watch: WATCH,
  leaseGrant: { ttl: 60 },
  leaseRevoke: { id: 8 },
  leaseKeepAlive: { id: 7 },
  leaseTimeToLive: { id: 7 },
  leaseLeases: {},
  lock: { name: "app/lock", lease: 7 },
  unlock: { key: "app/other/7" },
  campaign: { name: "app/race", lease: 7 },
  proclaim: { leader: leaderOf("app/gone") },
  leader: { name: "app/boss" },
  observe: { name: "app/boss" },
  resign: { leader: leaderOf("app/gone") },
  alarm: {},
  defragment: {},
  snapshot: {},
  hash: {},
  hashKv: {},
  authStatus: {},
  moveLeader: { targetId: 1 },
};

describe("an etcd call waits while its node confirms the users, and a stream stays open", () => {
  /** Makes every call on a node that cannot confirm its users, runs `meanwhile`, and returns the error of each call. */
  async function walk(cluster: NodeCluster, meanwhile: (owner) => unknown) {
    const { owner, stale, call, stream, sleep } = await scene(cluster);
    const exempt = ["status", "memberList", "authenticate", "healthCheck", "healthWatch"];
    expect([...Object.keys(REQUESTS), ...exempt].sort()).toEqual(Object.keys(METHODS).sort());
    for (const id of [7, 8]) await call(1, "leaseGrant", { id, ttl: 60 });
    await call(1, "campaign", { name: "app/boss", lease: 7 });
    stale.add(1);
    const outcomes = new Map<string, unknown[]>();
    for (const [name, request] of Object.entries(REQUESTS)) {
      const received = METHODS[name].isStream ? await stream(name, request) : [];
      const note = (outcome: unknown) => received.push(outcome);
      if (!METHODS[name].isStream) call(1, name, request).then(note, note);
      outcomes.set(name, received);
    }
    await meanwhile(owner);
    await sleep(4000);
    expect([...outcomes].filter(([, received]) => received.length > 0)).toEqual([]);
    stale.clear();
    await sleep(2000);
    return [...outcomes].map(([name, [first]]) => [name, first.message ?? first.cancelReason]);
  }

  test("every method goes on afterwards", () =>
    withNodes(async (cluster) => {
      const errors = (await walk(cluster, () => {})).filter(([, message]) => message !== undefined);
      expect(Object.fromEntries(errors)).toEqual({
        compact: "etcdserver: permission denied",
        proclaim: "election: not leader",
        defragment: "etcdserver: permission denied",
        snapshot: "etcdserver: permission denied",
        hash: "etcdserver: permission denied",
        hashKv: "etcdserver: permission denied",
        moveLeader: "etcdserver: permission denied",
      });
    }));

  test("no method serves a user that was removed meanwhile", () =>
    withNodes(async (cluster) => {
      for (const [name, message] of await walk(cluster, (owner) => owner.users.remove("web"))) {
        expect(message, name).toMatch(/invalid auth token|permission denied/);
      }
    }));

  test("a call that is cancelled or times out has no effect, while watches and lock waiters outlast any wait", () =>
    withNodes(async (cluster) => {
      const { owner, tokens, stale, call, stream, sleep } = await scene(cluster);
      const events = await stream("watch", WATCH);
      const { key } = await call(2, "lock", { name: "app/lock" }, tokens.root);
      const { id } = await call(1, "leaseGrant", { ttl: 600 });
      const lock = call(1, "lock", { name: "app/lock", lease: id });
      await sleep(500);
      stale.add(1);
      const delivered = events.length;
      await call(2, "unlock", { key }, tokens.root);
      const signal = AbortSignal.abort();
      await expect(call(1, "put", { key: "app/a" }, tokens.web, callOf({ signal }))).rejects.toThrow("canceled");
      await expect(call(1, "put", { key: "app/b" })).rejects.toThrow(TIMEOUT);
      await sleep(10_000);
      expect(events).toHaveLength(delivered);
      stale.clear();
      await lock;
      expect(events.slice(delivered)).toMatchObject([{ events: [{ type: 1, kv: { key } }] }]);
      expect(await Promise.all(["app/a", "app/b"].map((each) => owner.clerk.get(each)))).toEqual(["", ""]);
    }));
});

describe("without a majority, a node serves no data that is newer than the rights that it last confirmed", () => {
  testVariants(ENGINE_NAMES)("the survivor answers on both ports, until it restarts, %s", (engine) =>
    withNodes(
      async (cluster) => {
        const { secret, tokens, start, logIn, call, valueAt, sleep } = await scene(cluster);
        for (const id of [2, 3]) cluster.crash(id);
        await sleep(20_000);
        expect(await valueAt(1, await logIn(1, "web", secret))).toBe("old");
        expect(await call(1, "status")).toMatchObject({ errors: ["etcdserver: no leader"] });
        expect((await call(1, "memberList")).members).toHaveLength(3);
        await expect(call(1, "range", { ...READ, key: "other" })).rejects.toThrow("permission denied");
        await expect(call(1, "range", { key: "app/k" })).rejects.toThrow(TIMEOUT);
        const answering = async () => {
          await using web = cluster.connect({ secret });
          return (await web.statusOfAll(3000).catch(() => [])).flatMap(({ status }) => status?.id ?? []);
        };
        expect(await answering()).toEqual([1]);
        expect((await cluster.connect({ secret }).members.list()).members).toHaveLength(3);

        // The log may hold a removal that the node cannot tell to be committed.
        cluster.crash(1);
        await start(1);
        await expect(call(1, "status")).rejects.toThrow(TIMEOUT);
        await expect(logIn(1, "web", secret)).rejects.toThrow(TIMEOUT);
        expect(await answering()).toEqual([]);
        await call(1, "status", {}, tokens.root);
        const waiting = valueAt(1);
        await start(2);
        expect(await waiting).toBe("old");
      },
      { settings: { engine } },
    ),
  );

  test("a node whose store goes on reads at the revision of its last confirmation", () =>
    withNodes(async (cluster) => {
      const { owner, secret, tokens, stale, call, valueAt, sleep } = await scene(cluster);
      const { header } = await call(1, "range", READ);
      for (const id of cluster.ids) stale.add(id);
      await owner.clerk.put("app/k", "new");
      await sleep(1000);
      expect([await valueAt(1), await valueAt(1, tokens.root)]).toEqual(["old", "new"]);
      expect((await call(1, "range", READ)).header.revision).toBe(header.revision);
      await expect(call(1, "range", { ...READ, revision: header.revision + 1 })).rejects.toThrow(TIMEOUT);
      // A read must include the writes that its node has answered, so from here on it has to wait.
      await call(1, "put", { key: "app/k", value: "newer" }, tokens.root);
      await expect(valueAt(1)).rejects.toThrow(TIMEOUT);

      const web = cluster.connect({ secret });
      await web.ready();
      const { runtime } = cluster;
      const link = { runtime, sockets: socketsOf(cluster.cluster.client(99)), clusterId: "kvraft", secret };
      const servers = cluster.addresses.map(({ host, port }) =>
        groupEnd(connectTo({ ...link, host, port, as: "client" }), "counter"),
      );
      const custom = new Client({ name: GROUP_SERVICE, servers, runtime });
      const calls = [() => web.clerk.get("app/k", { timeoutMs: 3000 }), () => custom.query(null, { timeoutMs: 3000 })];
      for (const each of calls) await expect(each()).rejects.toMatchObject({ code: "TIMEOUT" });
      stale.clear();
      expect([await valueAt(1), await calls[0]!(), await calls[1]!()]).toEqual(["newer", "newer", 1]);
    }));
});
