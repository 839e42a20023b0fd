// Puts commands into a node's log as they are, and finds out what a log holds.
import { join } from "node:path";

import { expect } from "vitest";

import { stepsIn } from "../../kvraft/command-table.js";
import { KV_SERVICE, OpKind, sizeOf, type WriteOp } from "../../kvraft/internal.js";
import { decode, realRuntime } from "../../runtime/index.js";
import { Discovery } from "../../server/client/discovery.js";
import { Router } from "../../server/client/router.js";
import { resolveCluster } from "../../server/config/config.js";
import { StoreRoutes } from "../../server/shards/store-routes.js";
import { BatchAt, batchesIn, EntryKind, PlainEntryAt, type Entry } from "../../service/entries.js";
import { Client } from "../../service/internal.js";
import { RoutedAt, ShardKind, type GroupReport, type ShardCommand, type ShardQuery } from "../../shards/protocol.js";
import { readStored } from "../../storage/index.js";
import { Keyring, silentLogger } from "../../transport/index.js";
import { LIMIT, SECRET, type MixedCluster } from "./cluster.js";
import { FOLDER } from "./random-commands.js";

type Command = WriteOp | ShardCommand;
type RawClient = Client<Command, unknown, ShardQuery>;

async function withClient<T>({ nodes }: MixedCluster, use: (client: RawClient) => Promise<T>): Promise<T> {
  const runtime = realRuntime();
  const { clusterId, secret, tls } = resolveCluster({ nodes, secret: SECRET });
  const link = { runtime, clusterId, keyring: new Keyring({ secret, tls }), logger: silentLogger };
  const discovery = new Discovery(nodes, link);
  const router = new Router(discovery, runtime.clock);
  const servers = () => router.servers("kv", () => null);
  const routes = new StoreRoutes({ link, servers, onWaiting() {} });
  const makeRouter = () => routes.router(() => {});
  const client: RawClient = new Client({ runtime, name: KV_SERVICE, servers: servers(), sizeOf, makeRouter });
  try {
    return await use(client);
  } finally {
    await client.close();
    await routes.close();
    await discovery.close();
  }
}

/** Unlike a Clerk, this sends etcd's commands too, and chooses no lease ids. The commands keep their order. */
export function submitAll(cluster: MixedCluster, ops: readonly Command[]): Promise<unknown[]> {
  const options = { ...LIMIT, key: FOLDER, route: FOLDER };
  return withClient(cluster, (client) => Promise.all(ops.map((op) => client.submit(op, options))));
}

/** Returns a shard group's own account of the shards that it serves. */
export async function servedShards(cluster: MixedCluster) {
  const { member, shards } = (await withClient(cluster, (client) =>
    client.query([ShardKind.report], LIMIT),
  )) as GroupReport;
  const served = shards.filter(({ state }) => state === "serving");
  return served.map(({ shard, epoch }) => [member!, shard, epoch] as const);
}

/** Returns the kinds of the commands in the log of a stopped node, which must have no snapshot. */
export async function kindsInLog(cluster: MixedCluster): Promise<number[]> {
  const { snapshot, rows } = await readStored(join(cluster.dataOf(1), "kv"), (state) => state);
  expect(snapshot).toBeNull();
  const payloads = rows.map((row) => row!.at(-1) as Uint8Array).filter(({ length }) => length > 0);
  return payloads.flatMap((payload) => commandsIn(decode(payload) as Entry<Command>)).flatMap(kindsIn);
}

function commandsIn(entry: Entry<Command>): Command[] {
  if (entry[0] === EntryKind.plain) return [entry[PlainEntryAt.command]];
  return batchesIn(entry).flatMap((batch) => batch[BatchAt.slots].filter((slot) => slot !== null));
}

function kindsIn(op: Command): number[] {
  if (op[0] === ShardKind.routed) return [op[0], ...kindsIn(op[RoutedAt.inner])];
  return op[0] === OpKind.transaction ? [op[0], ...stepsIn(op).map(([kind]) => kind)] : [op[0]];
}
