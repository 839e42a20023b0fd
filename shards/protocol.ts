// The protocol of a sharded store: the commands and queries that a key/value group takes in addition to its own.
//
// A shard's *epoch* numbers its periods of ownership (map.ts). There are three sorts of calls:
//
// - A *routed* call comes from a client. It wraps an ordinary write or query, and names a shard and its epoch.
// - The mover's calls move a shard. The mover reads an *export*, the shard as one byte stream, from the owner, and
//   installs it in parts at the target. Any mover may repeat any of these calls at any time.
// - *Repair* commands guard against a *diverged* replica, whose state differs from that of the others in its group.
//
// Every call is a tuple that begins with its kind. The kinds continue the numbering of `OpKind` and `QueryKind`, and
// are part of the log format. Each constant whose name ends in `At` gives the positions of a tuple's fields.

import { isBytes, isCount } from "../runtime/index.js";
import { isCommandFor, isQuery, isShardKind, isStreamQuery, QueryKind } from "../kvraft/internal.js";
import type { Query, StreamQuery, WriteOp } from "../kvraft/internal.js";
import { MAX_SHARDS } from "./config.js";

export const ShardKind = {
  routed: 20,
  createMap: 21,
  enroll: 22,
  freeze: 23,
  install: 24,
  drop: 25,
  report: 26,
  export: 27,
  activate: 28,
  resume: 29,
  claim: 32,
} as const;

/**
 * The commands that only a leader itself logs. They change no data. They go through the log
 * so that every replica acts on them at the same entry.
 */
export const RepairKind = { digest: 30, recall: 31 } as const;

export type RepairCommand =
  /** Makes each replica hash a shard that is about to be exported. */
  | readonly [kind: typeof RepairKind.digest, shard: number, epoch: number, token: string]
  /**
   * Follows the discovery of a diverged replica, which may have served wrong data up to the log entry `index`. It ends
   * the watches and paged reads that may hold such data. `revisions` are those of the diverged replica.
   */
  | readonly [kind: typeof RepairKind.recall, index: number, revisions: Revisions];

/**
 * The revision of each store of a replica. The shard is null for the plain store, which has the keys of an unsharded
 * group.
 */
export type Revisions = readonly (readonly [shard: number | null, revision: number])[];

export function isRepairCommand(command: readonly unknown[]): command is RepairCommand {
  return command[0] === RepairKind.digest || command[0] === RepairKind.recall;
}

/** The shard number and the epoch under which a group keeps the shard map. The map never moves. */
export const MAP_SHARD = -1;
export const MAP_EPOCH = 1;

/**
 * Returns the epoch at which an owner serves again after a cancelled move. It is above the one that the target was
 * given.
 */
export const resumedEpoch = (epoch: number): number => epoch + 2;

/**
 * A whole group's identity as a member of a sharded store: the store's id, and the group's name in it. It is not a Raft
 * member. A group refuses the commands of any other store or name.
 */
export type Member = readonly [store: string, name: string];
export const ShardMemberAt = { store: 0, name: 1 } as const;

export type Routed<T> = readonly [kind: typeof ShardKind.routed, shard: number, epoch: number, inner: T];
export const RoutedAt = { shard: 1, epoch: 2, inner: 3 } as const;

/**
 * One part of a shard's export. `source` is the export's id. Two leaders' exports of the same shard may have different
 * bytes, because replicas keep different amounts of past revisions. So a target takes the parts of one export only.
 * Another export replaces it only from offset 0, and with a higher `attempt`.
 *
 * Entries from before cluster version 3 lack the last two fields. `checksum` is the CRC-32 of the export up to the end
 * of this part. With `isLive`, the last part leaves the shard "installed", and it serves only after `activate`.
 */
export type Install = readonly [
  kind: typeof ShardKind.install,
  member: Member,
  shard: number,
  epoch: number,
  attempt: number,
  source: string,
  offset: number,
  bytes: Uint8Array,
  isLast: boolean,
  checksum?: number,
  isLive?: boolean,
];
export const InstallAt = {
  member: 1,
  shard: 2,
  epoch: 3,
  attempt: 4,
  source: 5,
  offset: 6,
  bytes: 7,
  isLast: 8,
  checksum: 9,
} as const;

export type AdminCommand =
  /** Makes an empty key/value group the holder of a shard map. */
  | readonly [kind: typeof ShardKind.createMap]
  /** Makes an empty key/value group a member of a store with `count` shards. `mapAddress` is for error messages. */
  | readonly [kind: typeof ShardKind.enroll, member: Member, count: number, mapAddress: string]
  /** Ends all reads, writes, keep-alives and expiries of a shard at this epoch, forever. */
  | readonly [kind: typeof ShardKind.freeze, member: Member, shard: number, epoch: number]
  | Install
  /** Makes a shard that is installed at this epoch serve. */
  | readonly [kind: typeof ShardKind.activate, member: Member, shard: number, epoch: number]
  /** Makes a shard that is serving or frozen at this epoch serve at `resumedEpoch`. */
  | readonly [kind: typeof ShardKind.resume, member: Member, shard: number, epoch: number]
  /**
   * Deletes a frozen shard, or the copy of a cancelled move. The group keeps the epoch
   * forever.
   */
  | readonly [kind: typeof ShardKind.drop, member: Member, shard: number, epoch: number];

/** The positions shared by `freeze`, `install`, `activate`, `resume` and `drop`. */
export const AdminCommandAt = { member: 1, shard: 2, epoch: 3 } as const;
export const EnrollAt = { member: 1, count: 2, mapAddress: 3 } as const;

export type ShardCommand = Routed<WriteOp> | AdminCommand;

export type ShardQuery =
  | Routed<Query | StreamQuery>
  /**
   * Reserves disk space for a shard that will arrive at this epoch, and returns whether it fits.
   */
  | readonly [kind: typeof ShardKind.claim, shard: number, epoch: number, bytes: number]
  /** Returns a `GroupReport`. */
  | readonly [kind: typeof ShardKind.report]
  /**
   * Returns an `ExportPart` of a frozen or serving shard. With `needsVote`, a majority of the group's replicas must
   * confirm the export before its last part.
   */
  | readonly [
      kind: typeof ShardKind.export,
      shard: number,
      epoch: number,
      offset: number,
      maxBytes: number,
      needsVote?: boolean,
    ];
export const ExportQueryAt = { shard: 1, epoch: 2, offset: 3, maxBytes: 4 } as const;

/**
 * The status with which a group answers a call of this file. An ordinary write or query never returns a string, so a
 * caller can tell an outcome from the result of a routed call by its type.
 */
export const Outcome = {
  /** The command has taken effect, now or earlier. */
  done: "done",
  /**
   * The group does not serve the shard at this epoch. If the epoch came from the map, the group will never serve it
   * again.
   */
  moved: "moved",
  /** A key of the call belongs to another shard. */
  misplaced: "misplaced",
  noMap: "noMap",
  /** The group has keys of its own, or is another store's or has another name. */
  inUse: "inUse",
  /** The command contradicts the shard's state in this group, and has changed nothing. */
  conflict: "conflict",
  /** The target is receiving another export, or the owner no longer has this one. The attempt must start over. */
  superseded: "superseded",
  /** The parts fail their checksum or are no shard. The group has discarded them. */
  damaged: "damaged",
  /** The owner's replicas differ, so it does not complete the export. */
  disputed: "disputed",
  /** Too few of the owner's replicas have confirmed the export. */
  unconfirmed: "unconfirmed",
} as const;
export type Outcome = (typeof Outcome)[keyof typeof Outcome];

/** The result of `install`: an outcome, or the offset of the next part that the target needs. */
export type InstallResult = Outcome | number;

/**
 * The checksums are the CRC-32 of the export up to the start and up to the end of the part.
 * Only a frozen shard has a last part.
 */
export type ExportPart = readonly [
  source: string,
  bytes: Uint8Array,
  isLast: boolean,
  checksums: readonly [before: number, after: number],
];
export const ExportPartAt = { source: 0, bytes: 1, isLast: 2, checksums: 3 } as const;

/**
 * A shard passes through these states in a group, in this order, within one epoch. It may skip some. It is "arriving"
 * while its parts come in, and "installed" when it is whole but not yet activated. A "frozen" shard keeps its data, but
 * takes no calls. Of one that is "gone", only the epoch remains.
 */
export type ShardState = "arriving" | "installed" | "serving" | "frozen" | "gone";

/** One shard in a group, as its leader reports it. */
export interface ShardReport {
  readonly shard: number;
  readonly epoch: number;
  readonly state: ShardState;
  readonly keys: number;
  /** The estimated memory of the keys and values. While the shard arrives, the bytes received. */
  readonly bytes: number;
  /** The part of `bytes` that lies on V8's heap. Default: all. */
  readonly heapBytes?: number;
  /**
   * The size of the shard's history (its past revisions), which moves with the shard.
   */
  readonly historyBytes?: number;
  /** The shard's revision. It rises by one with each write, so two reports give the write rate. */
  readonly revision: number;
  /** The queries that this server has answered since the shard arrived or the server started. */
  readonly reads: number;
  /** While the shard arrives, the number of the mover's attempt to copy it. Otherwise 0. */
  readonly attempt: number;
}

export interface GroupReport {
  readonly member: Member | null;
  /**
   * Null if the group holds no shard map. Otherwise the id of the map's store, or "" before its first configuration.
   */
  readonly mapOf: string | null;
  /** Whether the group has keys or leases that belong to no shard. */
  readonly hasPlainData: boolean;
  /** The capacity that is left within `maxStateBytes` and `maxKeys`. Null means no limit. */
  readonly freeBytes: number | null;
  readonly freeKeys: number | null;
  /** The capacity that is left on V8's heap, if that has a limit of its own. */
  readonly freeHeapBytes?: number;
  /**
   * How many more bytes of state the disks of a majority can take, if they have a fixed size.
   */
  readonly freeDiskBytes?: number;
  /** Set while the group refuses writes, and so installs, for lack of disk space. */
  readonly isDiskFull?: true;
  /** The largest part that the group's log takes. */
  readonly partBytes: number;
  /** The cluster version in force, which a mover of 0.14.0 checks. */
  readonly clusterVersion: number;
  readonly shards: readonly ShardReport[];
}

/** Returns whether a validated command or query is one of this file. */
export function isShardCall(what: unknown): what is ShardCommand | ShardQuery {
  return typeof what !== "string" && isShardKind((what as ShardCommand)[0]);
}

const MAX_TEXT_LENGTH = 4096;

const isShard = (value: unknown): boolean => isCount(value) && value < MAX_SHARDS;
const isPositive = (value: unknown): boolean => isCount(value) && value > 0;
const isText = (value: unknown): boolean => typeof value === "string" && value.length <= MAX_TEXT_LENGTH;
const isMember = (value: unknown): boolean => Array.isArray(value) && value.length === 2 && value.every(isText);
const isFlag = (value: unknown): boolean => typeof value === "boolean";
/**
 * An unsharded group also has commands and a `readIndex` query with which it serves etcd's API. A shard takes neither,
 * because that API needs one revision for all keys.
 */
const isInnerCommand = (op: unknown): boolean => isCommandFor("shard", op);
const isInnerQuery = (query: unknown): boolean =>
  isQuery(query) ? (query as Query)[0] !== QueryKind.readIndex : isStreamQuery(query);

/** For each kind of call, the checks of the fields that follow the kind, in order. */
type Fields = ReadonlyMap<unknown, readonly ((value: unknown) => boolean)[]>;

/** The fields are member, shard, epoch, attempt, source, offset, bytes and isLast. */
const INSTALL_FIELDS = [isMember, isShard, isPositive, isPositive, isText, isCount, isBytes, isFlag];
/** A table allows one length for each kind, so the form with the optional `checksum` and `isLive` has its own. */
const INSTALL_WITH_CHECKSUM_FIELDS: Fields = new Map([[ShardKind.install, [...INSTALL_FIELDS, isCount, isFlag]]]);

const COMMAND_FIELDS: Fields = new Map([
  [ShardKind.createMap, []],
  [ShardKind.enroll, [isMember, (count: unknown) => isPositive(count) && (count as number) <= MAX_SHARDS, isText]],
  [ShardKind.freeze, [isMember, isShard, isPositive]],
  [ShardKind.install, INSTALL_FIELDS],
  [ShardKind.activate, [isMember, isShard, isPositive]],
  [ShardKind.resume, [isMember, isShard, isPositive]],
  [ShardKind.drop, [isMember, isShard, isPositive]],
]);

const QUERY_FIELDS: Fields = new Map([
  [ShardKind.claim, [isShard, isPositive, isCount]],
  [ShardKind.report, []],
  [ShardKind.export, [isShard, isPositive, isCount, isPositive]],
]);

/** The form of `export` with the optional `needsVote`. */
const EXPORT_WITH_VOTE_FIELDS: Fields = new Map([
  [ShardKind.export, [isShard, isPositive, isCount, isPositive, isFlag]],
]);

function hasFields(what: unknown, kinds: Fields): boolean {
  if (!Array.isArray(what)) return false;
  const fields = kinds.get(what[0]);
  return fields?.length === what.length - 1 && fields.every((isValid, i) => isValid(what[i + 1]));
}

/**
 * Checks all but the inner call. Routed calls bypass the tables of fields above, whose indirect calls would take longer
 * than the checks.
 */
function isRouted(what: unknown): what is Routed<unknown> {
  if (!Array.isArray(what) || what[0] !== ShardKind.routed || what.length !== 4) return false;
  return (isShard(what[RoutedAt.shard]) || what[RoutedAt.shard] === MAP_SHARD) && isPositive(what[RoutedAt.epoch]);
}

export function isShardCommand(command: unknown): boolean {
  if (isRouted(command)) return isInnerCommand(command[RoutedAt.inner]);
  return hasFields(command, COMMAND_FIELDS) || hasFields(command, INSTALL_WITH_CHECKSUM_FIELDS);
}

export function isShardQuery(query: unknown): boolean {
  if (isRouted(query)) return isInnerQuery(query[RoutedAt.inner]);
  return hasFields(query, QUERY_FIELDS) || hasFields(query, EXPORT_WITH_VOTE_FIELDS);
}
