// @module-tag slow

// Walks the method tables of both ports. A call that is denied to a user with all keys is an operator action, and must
// have an audit line.

import { expect, test } from "vitest";

import { METHODS } from "../../../etcd/wire/methods.js";
import { connect } from "../../../server/index.js";
import { removeUser } from "../../../server/system-group/users.js";
import { Status } from "../../../service/internal.js";
import { ShardKind } from "../../../shards/internal.js";
import { socketsOf } from "../../../sim/internal.js";
import { connectTo, type TcpEnd } from "../../../transport/index.js";
import { EtcdClient } from "../../harness/process/etcd-client.js";
import { EtcdNodes } from "../../harness/process/etcd-nodes.js";
import { shardedStory } from "../../harness/sim/sharded-nodes.js";
import { Authority } from "../../transport/certificates.js";
import { auditTrail } from "../audit-trail.js";
import { nativeCommands, nativeQueries, shardCalls } from "./costly-inputs.js";
import { closed, scene } from "../etcd-scene.js";
import { routesOf } from "./walk.js";

const ALL_KEYS = { read: [""], write: [""] };
const NO_DENIAL = expect.stringMatching(/^(?!denied)/) as string;
const TOKEN = "t".repeat(22);

/** Well-formed arguments for each method, because a malformed request fails before its caller is checked. */
const ARGUMENTS: Record<string, unknown> = {
  "Node.Status": [],
  "Node.Transfer": ["kv", null],
  "Node.Snapshot": ["kv"],
  "Node.Verify": [],
  "Node.Users": [],
  "Node.Rights": [],
  "Node.ChangeMembers": { kind: "remove", add: null, remove: 9, dryRun: true },
  "Node.AdmitGroup": ["kv", { name: "north", servers: ["s4:7000"] }, true],
  "Node.ChangeUsers": removeUser("nobody"),
  "Backup.Plan": [],
  "Backup.Open": [TOKEN, "kv"],
  "Backup.Pull": [TOKEN, 0],
  "Backup.Close": [TOKEN],
  "Announcements.Unaware": [],
  "Announcements.Receipt": { store: "", group: "kv", revision: 0, generation: 0, servers: null },
  "Members.List": [],
  "Members.Poll": ["another digest"],
  "KVServer.Rules": [],
  "KVServer.Clock": [],
  "KVServer.Register": [TOKEN],
  "KVServer.EndSession": [1, TOKEN],
};
/** These methods carry commands and queries, whose kinds are walked one by one. */
const CARRIERS = ["kv/KVServer.Request", "kv/KVServer.Ask"];

async function submit(end: TcpEnd, command: unknown): Promise<unknown> {
  const [, , [session]] = (await end.call<[number, number, [number]]>("kv/KVServer.Register", [TOKEN]))!;
  const reply = await end.call("kv/KVServer.Request", [session, TOKEN, 1, [command]]);
  await end.call("kv/KVServer.EndSession", [session, TOKEN]);
  return reply;
}

test("every operator action of the native port has an audit line", () => {
  const trail = auditTrail();
  return shardedStory(async (nodes) => {
    const owner = await nodes.startStore({ logger: trail.logger });
    const secrets = {
      web: (await owner.users.set("web", ALL_KEYS))!,
      olga: (await owner.users.set("olga", { role: "operator", ...ALL_KEYS }))!,
    };
    const { store, placements } = await owner.shards.controller().state();
    const { shard, epoch } = placements.find(({ owner: group }) => group?.name === "east")!;
    const { runtime, cluster } = nodes.machines;
    const link = { runtime, sockets: socketsOf(cluster.client(99)), clusterId: "kvraft", as: "client" } as const;
    const as = async <T>(user: keyof typeof secrets, call: (end: TcpEnd) => Promise<T>): Promise<T> => {
      const end = connectTo({ ...link, ...nodes.machines.addressOf(2), secret: secrets[user] });
      return call(end).finally(() => end.close());
    };

    const calls = new Map<string, (end: TcpEnd) => Promise<unknown>>();
    for (const route of await as("web", routesOf)) {
      if (CARRIERS.includes(route)) continue;
      const method = route.slice(route.indexOf("/") + 1);
      expect(Object.keys(ARGUMENTS)).toContain(method);
      calls.set(method, (end) => end.call(route, ARGUMENTS[method]));
    }
    const { commands, queries } = shardCalls(64, { member: [store.id, "east"], shard, epoch });
    expect([...Object.keys({ ...commands, ...queries }), "routed"]).toEqual(
      expect.arrayContaining(Object.keys(ShardKind)),
    );
    const routed = (table: object) =>
      Object.entries(table).map(([kind, call]) => [kind, [ShardKind.routed, shard, epoch, call]] as const);
    // The service refuses some kinds as malformed, from any caller: etcd's, and those of a leader.
    const unlessMalformed = (error: Error): void => expect(error.message).toMatch(/malformed/);
    for (const [kind, query] of [...routed(nativeQueries(64)), ...Object.entries(queries)]) {
      calls.set(kind, (end) => end.call("kv/KVServer.Ask", [[query], null]).catch(unlessMalformed));
    }
    for (const [kind, command] of routed(nativeCommands(64))) {
      calls.set(kind, (end) => submit(end, command).then((reply) => (/malformed/.test(String(reply)) ? null : reply)));
    }
    for (const [kind, command] of Object.entries(commands)) calls.set(kind, (end) => submit(end, command));

    const actions: string[] = [];
    for (const [name, call] of calls) {
      trail.clear();
      const reply = await as("web", call);
      // The denials of commands share one rate limit, so their replies count too.
      if (trail.of("web").length === 0 && !(Array.isArray(reply) && reply[0] === Status.denied)) continue;
      actions.push(name);
      await as("olga", call);
      expect(trail.of("olga").slice(0, 2), name).toEqual(["log in on the native port", NO_DENIAL]);
    }
    expect(actions).toEqual(expect.arrayContaining(["Node.Users", "Backup.Pull", "export", "drop", "writeMap"]));
  })();
});

test("every operator action of the etcd port has an audit line", async () => {
  const trail = auditTrail();
  const { owner, client } = await scene("grpc", { logger: trail.logger });
  const logIn = async (name: string, role: "operator" | "client") => {
    const etcd = client();
    await etcd.login(name, (await owner.users.set(name, { role, ...ALL_KEYS })) as string);
    return etcd;
  };
  const ann = await logIn("ann", "client");
  const olga = await logIn("olga", "operator");
  expect([trail.of("ann"), trail.of("olga")]).toEqual([[], ["log in on the etcd port"]]);
  expect(trail.of("")).toContain("log in on the etcd port");

  const actions: string[] = [];
  for (const { name, isStream, waitsForOthers } of Object.values(METHODS)) {
    const call = async (etcd: typeof ann): Promise<void> => {
      const stream = etcd.stream(name);
      stream.send({});
      stream.end();
      // Any other stream than a snapshot, or a lock, may never answer, so a later call on its connection ends the wait.
      const answered = stream.next().catch(() => {});
      await ((isStream && name !== "snapshot") || waitsForOthers ? etcd.call("status") : answered);
      stream.cancel();
    };
    trail.clear();
    await call(ann);
    if (trail.of("ann").length === 0) continue;
    actions.push(name);
    await call(olga);
    expect(trail.of("olga"), name).toEqual([NO_DENIAL]);
  }
  expect(actions).toEqual(expect.arrayContaining(["defragment", "snapshot", "hash", "hashKv", "moveLeader"]));
});

test("an operator's certificate is logged once for each connection to the etcd port", async () => {
  const trail = auditTrail();
  const authority = new Authority("the cluster's");
  const tls = authority.issue("1", "127.0.0.1");
  const cluster = await EtcdNodes.start(1, { tls, logger: trail.logger });
  const { users } = closed(connect({ nodes: cluster.nodes.addresses, tls }));
  await users.set("default", ALL_KEYS);
  await users.set("olga", { role: "operator" });
  for (const name of ["olga", "olga", "ann"]) {
    const etcd = closed(new EtcdClient({ port: cluster.port(1), tls: authority.issue(name) }));
    for (let i = 0; i < 3; i++) await etcd.call("status");
  }
  expect([trail.of("olga"), trail.of("default")]).toEqual([Array<string>(2).fill("log in on the etcd port"), []]);
});
