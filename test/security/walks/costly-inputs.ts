// The costliest inputs of each method within the limits. A method that is not named here gets the generic ones.

import type { Method, MethodName } from "../../../etcd/wire/methods.js";
import { Kind, type Type } from "../../../etcd/wire/schema.js";
import { KEEP_LEASE, ListFlag, OpKind, QueryKind, SortOrder, SortTarget, StepKind } from "../../../kvraft/internal.js";
import { StreamKind } from "../../../kvraft/stream-protocol.js";
import { MAX_SHARDS } from "../../../shards/config.js";
import { MAP_EPOCH, MAP_SHARD, ShardKind, type Member } from "../../../shards/protocol.js";
import { COMMAND_SAMPLES } from "../../harness/samples.js";

/**
 * The reader may read these keys, and the writer may also write them. `FILLED` holds many keys, and `LARGE` one long
 * value.
 */
export const PREFIX = "app/";
export const FILLED = "app/filled/";
export const LARGE = "app/large";
/** A lease of the writer, with many keys. */
export const LEASE = 77;

const times = <T>(length: number, make: (i: number) => T): T[] => Array.from({ length }, (_, i) => make(i));
const key = (bytes: number, i = 0): string => `${PREFIX}${i}`.padEnd(bytes, "k");
/** The number of values in a native request of many values. */
const valuesIn = (bytes: number): number => Math.min(bytes / 16, 65_000);
const FILLED_END = "app/filled0";
const MAX_ETCD_KEY_BYTES = 8000;

/** Fills every field of a message: text with `bytes` in all, numbers with the lease, and each nested message once. */
function filled({ fields }: Type, bytes: number, depth = 0): object {
  const long = fields.filter(({ kind }) => kind >= Kind.key);
  const each = Math.floor(bytes / long.length);
  const entries = fields.map(({ property, kind, type, isRepeated }) => {
    if (type !== undefined && depth > 2) return [property, undefined];
    const scalar = kind >= Kind.key ? key(each) : kind === Kind.bool ? true : kind === Kind.enum ? 0 : LEASE;
    const value = type === undefined ? scalar : filled(type, each, depth + 1);
    return [property, isRepeated ? [value] : value];
  });
  return Object.fromEntries(entries) as object;
}

/** Returns the requests for a method of the etcd port. The largest has about `bytes`. */
export function etcdInputs({ name, request }: Method, bytes: number): object[] {
  const all = { key: FILLED, rangeEnd: FILLED_END };
  const value = "v".repeat(bytes - MAX_ETCD_KEY_BYTES);
  const sorted = { ...all, sortOrder: SortOrder.descend, sortTarget: SortTarget.modified };
  const nested = (op: object): object[] => times(32, () => ({ requestTxn: { success: times(96, () => op) } }));
  const requestPut = { key: key(10), value: "v" };
  const own: Partial<Record<MethodName, object[]>> = {
    range: [all, sorted, { key: LARGE }],
    put: [{ key: key(MAX_ETCD_KEY_BYTES), value, prevKv: true }],
    txn: [
      { success: nested({ requestRange: { key: key(10) } }) },
      { success: times(3, () => ({ requestRange: all })) },
      { compare: times(128, () => all), success: [{ requestPut }] },
      { success: [{ requestPut }, { requestRange: { ...all, limit: 5000 } }, { requestRange: { key: LARGE } }] },
    ],
    watch: [{ createRequest: { ...all, startRevision: 1, prevKv: true } }, { createRequest: { key: key(bytes) } }],
    // The generic request would end the lease that other methods need.
    leaseRevoke: [{ id: LEASE + 1 }],
    campaign: [{ name: key(100), value, lease: LEASE }],
    authenticate: [{ name: key(4000), password: key(4000) }],
  };
  return [...(name === "leaseRevoke" ? [] : [filled(request, bytes)]), ...(own[name] ?? [])];
}

/**
 * Returns the requests that are costly only as JSON: many values, and long integers, which the gateway has to quote.
 */
export function jsonInputs(bytes: number): string[] {
  return ["[]", "1".repeat(19)].map((value) => `{"x":[${times(valuesIn(bytes), () => value).join()}]}`);
}

/** An input for each kind, and any further ones for its other forms. */
type Table<Kinds> = Record<keyof Kinds, readonly unknown[]> & Record<string, readonly unknown[]>;

/** Returns a command of each kind. Those that only a leader may write are refused, which must be cheap too. */
export function nativeCommands(bytes: number): Table<typeof OpKind> {
  const value = "v".repeat(bytes);
  const range = [StepKind.range, FILLED, FILLED_END, 0, 0, 0, 0, 0, 0, 0, 0, 0];
  const puts = times(1024, (i) => [OpKind.put, key(16, i), "v"]);
  const leases = times(valuesIn(bytes), (i) => i);
  const gets = times(1024, () => [OpKind.get, LARGE]);
  const commands: Table<typeof OpKind> = {
    put: [OpKind.put, key(10), value],
    keepTtl: [OpKind.put, key(10), value, KEEP_LEASE],
    append: [OpKind.append, key(10), value],
    delete: [OpKind.delete, key(bytes)],
    putIf: [OpKind.putIf, key(bytes / 2), value.slice(bytes / 2), 1],
    deleteRange: [OpKind.deleteRange, key(bytes), "", ""],
    transaction: [OpKind.transaction, times(128, () => [FILLED, 4, 0, 1, "", ""]), puts, gets],
    grant: [OpKind.grant, LEASE + 2, 60_000],
    revoke: [OpKind.revoke, LEASE + 2],
    putFor: [OpKind.putFor, key(11), value, LEASE + 3, 60_000, FILLED],
    // The long key limits a request to 32 of these, which keeps the test short.
    get: [OpKind.transaction, [[key(bytes / 32), 0, "=", 0]], gets.slice(0, 1), []],
    expire: [OpKind.expire, 1, leases],
    checkpoint: [OpKind.checkpoint, 1, 1, leases],
    increment: [OpKind.increment, key(bytes), 1, LEASE + 5, 60_000],
    touch: [OpKind.touch, LARGE, LEASE + 6, 600_000],
    etcdTxn: [OpKind.etcdTxn, [], times(4096, () => range), []],
    compact: [OpKind.compact, 1],
    etcdGrant: [OpKind.etcdGrant, LEASE + 4, 60_000, key(bytes)],
    etcdRevoke: [OpKind.etcdRevoke, LEASE + 4],
  };
  // The size of a quick command bounds its work, so a large sample is its worst case.
  for (const [kind, { command, isQuick }] of Object.entries(COMMAND_SAMPLES)) {
    if (isQuick) commands[kind] ??= command(key(bytes / 2), value.slice(bytes / 2));
  }
  return commands;
}

/** Returns a query of each kind. */
export function nativeQueries(bytes: number): Table<typeof QueryKind & typeof StreamKind> {
  return {
    entry: [QueryKind.entry, LARGE, 0],
    list: [QueryKind.list, FILLED, "", "", 0, false, 0],
    reverseList: [QueryKind.list, FILLED, "", "", 0, false, 0, ListFlag.reverse | ListFlag.withTtl],
    changes: [QueryKind.changes, PREFIX, 1],
    renewLease: [QueryKind.renewLease, LEASE],
    readIndex: [QueryKind.readIndex],
    leaseTtl: [QueryKind.leaseTtl, LEASE],
    sizes: [QueryKind.sizes, FILLED, ""],
    leases: [QueryKind.leases, FILLED, ""],
    watch: [StreamKind.watch, "stream", 1, key(bytes), 1, false],
    awaitPermit: [StreamKind.awaitPermit, "stream", 2, `${FILLED}x`, 1, 1, false],
    poll: [StreamKind.poll, "stream", 1, 0],
    unsubscribe: [StreamKind.unsubscribe, "stream", times(1000, (i) => i + 3)],
  };
}

/**
 * Returns a call of each kind that a group of a sharded store takes besides routed ones, for a shard that it serves.
 */
export function shardCalls(bytes: number, { member, shard, epoch }: ServedShard) {
  const part = new Uint8Array(bytes);
  return {
    commands: {
      createMap: [ShardKind.createMap],
      enroll: [ShardKind.enroll, member, MAX_SHARDS, key(4096)],
      freeze: [ShardKind.freeze, member, shard, epoch],
      install: [ShardKind.install, member, shard, epoch + 1, 1, key(4096), 0, part, true],
      drop: [ShardKind.drop, member, shard, epoch],
      activate: [ShardKind.activate, member, shard, epoch],
      resume: [ShardKind.resume, member, shard, epoch],
      writeMap: [ShardKind.routed, MAP_SHARD, MAP_EPOCH, [OpKind.put, key(10), part]],
    },
    queries: {
      report: [ShardKind.report],
      claim: [ShardKind.claim, shard, epoch, 1 << 30],
      export: [ShardKind.export, shard, epoch, 0, 1 << 30],
      readMap: [ShardKind.routed, MAP_SHARD, MAP_EPOCH, [QueryKind.list, "", "", "", 0, false, 0]],
      scan: [ShardKind.routed, shard, epoch, [QueryKind.list, "", "", "", 0, false, 0]],
    },
  };
}

export interface ServedShard {
  readonly member: Member;
  readonly shard: number;
  readonly epoch: number;
}

/** Returns the arguments for a method of the native port, other than the store's commands and queries. */
export function nativeInputs(method: string, bytes: number): unknown[] {
  const text = key(bytes);
  const own: Record<string, unknown[]> = {
    ChangeMembers: [{ kind: "add", add: { id: 4, host: "h".repeat(bytes), port: 1 }, remove: null, dryRun: true }],
    Register: [["t".repeat(22)]],
  };
  // eslint-disable-next-line unicorn/no-array-fill-with-reference-type -- the input is only encoded, and must be cheap to build
  return [[text, null], Array<unknown>(Math.floor(valuesIn(bytes))).fill([]), ...(own[method] ?? [])];
}
