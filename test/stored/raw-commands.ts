// Puts commands into a node's log as they are, and finds out what a log holds.

import { expect } from "vitest";

import { EntryType } from "../../consensus/index.js";
import { stepsIn } from "../../kvraft/command-table.js";
import { RangeFlag, StepKind } from "../../kvraft/etcd-commands.js";
import { KV_SERVICE, OpKind, sizeOf, type WriteOp } from "../../kvraft/internal.js";
import { decode, type Runtime, type Sockets } from "../../runtime/index.js";
import { Discovery } from "../../server/client/discovery.js";
import { Router } from "../../server/client/router.js";
import { resolveCluster } from "../../server/config/config.js";
import type { NodeAddress } from "../../server/index.js";
import { StoreRoutes } from "../../server/client/store-routes.js";
import { BatchAt, batchesIn, EntryKind, PlainEntryAt, type Entry } from "../../service/entries.js";
import { Client } from "../../service/internal.js";
import { RoutedAt, ShardKind, type GroupReport, type ShardCommand, type ShardQuery } from "../../shards/protocol.js";
import { readStored, type StoredState } from "../../storage/index.js";
import { Keyring, silentLogger } from "../../transport/index.js";
import { SECRET } from "./fixture.js";
import { FOLDER } from "./random-commands.js";
import { LIMIT } from "./view.js";

type Command = WriteOp | ShardCommand;
type RawClient = Client<Command, unknown, ShardQuery>;

/** How to reach a real or a simulated cluster. */
export interface Target {
  readonly nodes: readonly NodeAddress[];
  readonly runtime: Runtime;
  readonly sockets?: Sockets;
}

/** Reads all keys as etcd's API shows them, without their values. */
export const ETCD_RANGE: WriteOp = [
  OpKind.etcdTxn,
  [],
  [[StepKind.range, "\0", "\0", 0, 0, 0, 0, RangeFlag.keysOnly, 0, 0, 0, 0]],
  [],
];

async function withClient<T>({ nodes, runtime, sockets }: Target, use: (client: RawClient) => Promise<T>): Promise<T> {
  const { clusterId, secret, tls } = resolveCluster({ nodes, secret: SECRET });
  const link = { runtime, sockets, clusterId, keyring: new Keyring({ secret, tls }), logger: silentLogger };
  const discovery = new Discovery(nodes, link);
  const router = new Router(discovery, runtime.clock);
  const servers = () => router.servers("kv", () => null);
  const routes = new StoreRoutes({ link, servers, onWaiting() {} });
  const makeRouter = () => routes.shardRouter(() => {});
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
export function submitAll(cluster: Target, ops: readonly Command[]): Promise<unknown[]> {
  const options = { ...LIMIT, key: FOLDER, route: FOLDER };
  return withClient(cluster, (client) => Promise.all(ops.map((op) => client.submit(op, options))));
}

/** Returns a shard group's own account of the shards that it serves. */
export async function servedShards(cluster: Target) {
  const { member, shards } = (await withClient(cluster, (client) =>
    client.query([ShardKind.report], LIMIT),
  )) as GroupReport;
  const served = shards.filter(({ state }) => state === "serving");
  return served.map(({ shard, epoch }) => [member!, shard, epoch] as const);
}

/** Returns the kinds of the commands in the log of a stopped group, which must have no snapshot. */
export async function kindsInLog(directory: string): Promise<number[]> {
  const stored = await readStored(directory, (state) => state);
  expect(stored.snapshot).toBeNull();
  return [...entriesIn(stored).values()].flatMap(commandsIn).flatMap(kindsIn);
}

/** Returns the service's entries by their indexes. */
export function entriesIn({ snapshot, entries: rows }: StoredState): Map<number, Entry<Command>> {
  const entries = new Map<number, Entry<Command>>();
  for (const [i, row] of rows.entries()) {
    const [type, payload] = row?.slice(-2) ?? [];
    if (type === EntryType.command) entries.set((snapshot?.index ?? 0) + 1 + i, decode(payload as Uint8Array) as never);
  }
  return entries;
}

function commandsIn(entry: Entry<Command>): Command[] {
  if (entry[0] === EntryKind.plain) return [entry[PlainEntryAt.command]];
  return batchesIn(entry).flatMap((batch) => batch[BatchAt.slots].filter((slot) => slot !== null));
}

function kindsIn(op: Command): number[] {
  if (op[0] === ShardKind.routed) return [op[0], ...kindsIn(op[RoutedAt.inner])];
  return op[0] === OpKind.transaction ? [op[0], ...stepsIn(op).map(([kind]) => kind)] : [op[0]];
}
