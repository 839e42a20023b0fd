// Formats the store's log entries, queries and results as short strings, such as `put a "1"`. A recorded run keeps
// these strings, and the visualizer (the HTML page that shows the run) displays them.

import { decode } from "../../runtime/index.js";
import {
  AppendAt,
  branchesOf,
  ChangesQueryAt,
  CheckpointAt,
  CompactAt,
  DeleteAt,
  DeleteRangeAt,
  DeleteStepAt,
  EntryQueryAt,
  EtcdGrantAt,
  EtcdRevokeAt,
  ExpireAt,
  fromByteString,
  GrantAt,
  IncrementAt,
  isFailed,
  isRefusal,
  LeaseTtlQueryAt,
  ListQueryAt,
  OpKind,
  PutAt,
  PutForAt,
  PutIfAt,
  PutStepAt,
  QueryKind,
  RangeStepAt,
  RenewLeaseQueryAt,
  RevokeAt,
  TouchAt,
  StepKind,
  StreamKind,
  SubscribeQueryAt,
  touchedByWrite,
  type Branches,
  type EtcdStep,
  type LeaderOp,
  type Query,
  type StreamQuery,
  type Value,
  type WriteOp,
} from "../../kvraft/internal.js";
import {
  BatchAt,
  BundleEntryAt,
  EndEntryAt,
  EntryKind,
  PlainEntryAt,
  RulesEntryAt,
  SettingsEntryAt,
  TaggedRulesEntryAt,
  type Entry,
  type Result,
  type Slot,
} from "../../service/internal.js";
import { isShardCall } from "../../shards/internal.js";
import { quote } from "../describe.js";
import { describeShardCall, describeShardResult } from "./shard-calls.js";

/** Maximum number of characters of a value in a record. */
export const LONGEST_VALUE = 400;

/** An entry of the store's replicated log. */
export type KvEntry = Entry<WriteOp>;

/** Describes a log entry. The client request that carries it gets the same description. */
export function describeEntry(entry: KvEntry): string {
  switch (entry[0]) {
    case EntryKind.open:
      return "open a session";
    case EntryKind.end:
      return `end session ${entry[EndEntryAt.session]}`;
    case EntryKind.batch:
      return describeRequest(entry[BatchAt.session], entry[BatchAt.firstSeq], entry[BatchAt.slots]);
    case EntryKind.bundle:
      return entry[BundleEntryAt.batches].map(describeEntry).join("; ");
    case EntryKind.plain:
      return describeSlot(entry[PlainEntryAt.command]);
    case EntryKind.pass:
      // This is a no-op entry. In the read mode "log", queries wait until it is applied.
      return "reads wait for this";
    case EntryKind.compare:
      return "replicas compare their states";
    case EntryKind.rules:
      // "Rules" is the version of the state machine's logic, which all replicas switch to at this entry. The short
      // form, [kind, rules], sets only that. The long ("tagged") form also sets the cluster version.
      return entry.length === 2
        ? `rules ${entry[RulesEntryAt.rules]} begin`
        : `cluster version ${entry[TaggedRulesEntryAt.clusterVersion]} begins`;
    case EntryKind.settings:
      // The limits are the fields after the kind and the time.
      return `time ${entry[SettingsEntryAt.timeMs]} ms, limits ${describeLimits(entry.slice(2))}`;
    default:
      return "a command that this version does not know";
  }
}

/**
 * Lists the limits of a settings entry. It omits the one field that is no number: an object with the members' memory
 * sizes.
 */
function describeLimits(limits: readonly unknown[]): string {
  return limits.filter((limit) => typeof limit === "number").join("/");
}

export function describeRequest(session: number, firstSeq: number, slots: readonly Slot<WriteOp>[]): string {
  // A slot holds a command or null. The entry of a pipelined request begins with a null for each earlier command that
  // is still in flight, and these are not shown. A later null is a command that its caller has cancelled ("given up").
  const first = slots.findIndex((slot) => slot !== null);
  const skipped = Math.max(first, 0);
  return `${slots.slice(skipped).map(describeSlot).join("; ")} · session ${session} no. ${firstSeq + skipped}`;
}

function describeSlot(slot: Slot<WriteOp | LeaderOp>): string {
  if (slot === null) return "given up";
  if (isShardCall(slot)) return describeShardCall(slot, describeSlot);
  switch (slot[0]) {
    case OpKind.put:
      return `put ${slot[PutAt.key]} ${quoted(slot[PutAt.value])}${forTtl(slot[PutAt.ttlMs])}`;
    case OpKind.append:
      return `append ${slot[AppendAt.key]} ${quoted(slot[AppendAt.text])}`;
    case OpKind.delete:
      return `delete ${slot[DeleteAt.key]}`;
    case OpKind.putIf:
      return `put ${slot[PutIfAt.key]} ${quoted(slot[PutIfAt.value])} if version ${slot[PutIfAt.version]}`;
    case OpKind.putFor:
      return `put ${slot[PutForAt.key]} ${quoted(slot[PutForAt.value])} for ${slot[PutForAt.ttlMs]} ms`;
    case OpKind.increment:
      return `increment ${slot[IncrementAt.key]} by ${slot[IncrementAt.by]}`;
    case OpKind.touch:
      return `touch ${slot[TouchAt.key]} for ${slot[TouchAt.ttlMs]} ms`;
    case OpKind.deleteRange:
      return `delete all of ${slot[DeleteRangeAt.prefix]}*`;
    case OpKind.transaction: {
      const { read, write } = touchedByWrite(slot);
      const distinctKeys = [...new Set([...read, ...write])];
      return `transaction on ${distinctKeys.join(", ")}`;
    }
    case OpKind.grant:
      return `lease ${slot[GrantAt.lease]} for ${slot[GrantAt.ttlMs]} ms`;
    case OpKind.revoke:
      return `end lease ${slot[RevokeAt.lease]}`;
    case OpKind.etcdTxn:
      return describeTxn(branchesOf(slot));
    case OpKind.compact:
      return `compact at revision ${slot[CompactAt.revision]}`;
    case OpKind.etcdGrant:
      return `lease ${slot[EtcdGrantAt.lease]} for ${slot[EtcdGrantAt.ttlMs]} ms`;
    case OpKind.etcdRevoke:
      return `end lease ${slot[EtcdRevokeAt.lease]}`;
    case OpKind.expire:
      return `expire ${slot[ExpireAt.leases].map((lease) => `lease ${lease}`).join(", ")}`;
    case OpKind.checkpoint: {
      const renewals = slot[CheckpointAt.renewed].map((lease) => `renew lease ${lease}`);
      return [`lease clock ${slot[CheckpointAt.clockMs]} ms`, ...renewals].join(", ");
    }
  }
}

function describeTxn([compares, success, failure]: Branches): string {
  const describe = (steps: readonly EtcdStep[]): string => steps.map(describeStep).join(", ") || "nothing";
  if (compares.length === 0) return describe(success);
  const compared = compares.map(([key, rangeEnd]) => describeRange(key, rangeEnd)).join(", ");
  return `compare ${compared}: ${describe(success)}${failure.length > 0 ? `, or else ${describe(failure)}` : ""}`;
}

function describeStep(step: EtcdStep): string {
  switch (step[0]) {
    case StepKind.range:
      return `read ${describeRange(step[RangeStepAt.key], step[RangeStepAt.rangeEnd])}${atRevision(step[RangeStepAt.revision])}`;
    case StepKind.put:
      return `put ${fromByteString(step[PutStepAt.key])} ${quoted(step[PutStepAt.value])}`;
    case StepKind.delete:
      return `delete ${describeRange(step[DeleteStepAt.key], step[DeleteStepAt.rangeEnd])}`;
    case StepKind.txn:
      return `(${describeTxn(branchesOf(step))})`;
  }
}

/** As in etcd, an empty `rangeEnd` means a single key, and "\0" means that the range has no end. */
function describeRange(key: string, rangeEnd: string): string {
  if (rangeEnd === "\0") return key === "\0" ? "all keys" : `${fromByteString(key)} onwards`;
  return rangeEnd === "" ? fromByteString(key) : `${fromByteString(key)} up to ${fromByteString(rangeEnd)}`;
}

export function describeQueries(queries: readonly Query[]): string {
  return queries.map(describeQuery).join("; ");
}

function describeQuery(query: Query | StreamQuery): string {
  if (typeof query === "string") return `read ${query}`;
  if (isShardCall(query)) return describeShardCall(query, describeQuery);
  switch (query[0]) {
    case QueryKind.entry:
      return `read ${query[EntryQueryAt.key]}${atRevision(query[EntryQueryAt.at])}`;
    case QueryKind.list:
      return `list ${query[ListQueryAt.prefix]}*${atRevision(query[ListQueryAt.at])}`;
    case QueryKind.changes: {
      const from = query[ChangesQueryAt.from];
      const start = from === 0 ? "now" : `revision ${from}`;
      return `changes to ${query[ChangesQueryAt.prefix]}* from ${start} on`;
    }
    case QueryKind.sizes:
      return `sizes of ${query[ListQueryAt.prefix]}*`;
    case QueryKind.leases:
      return `leases of ${query[ListQueryAt.prefix]}*`;
    case StreamKind.watch:
      return `watch ${query[SubscribeQueryAt.key]}* from revision ${query[SubscribeQueryAt.revision]} on`;
    case StreamKind.awaitPermit:
      return `wait for the turn of ${query[SubscribeQueryAt.key]}`;
    case StreamKind.poll:
      return "poll for changes";
    case StreamKind.unsubscribe:
      return "unsubscribe";
    case QueryKind.readIndex:
      return "read index";
    case QueryKind.leaseTtl:
      return `time to live of lease ${query[LeaseTtlQueryAt.lease]}`;
    case QueryKind.renewLease:
      return `keep lease ${query[RenewLeaseQueryAt.lease]}`;
  }
}

const quoted = (value: Value): string => quote(textOf(value), LONGEST_VALUE);
const forTtl = (ttlMs: number | undefined): string => (ttlMs === undefined ? "" : ` for ${ttlMs} ms`);
/** Revision 0 stands for the latest revision, and is not shown. */
const atRevision = (revision: number): string => (revision === 0 ? "" : ` at revision ${revision}`);

export function describeAnswers(answers: readonly Result[]): string {
  return answers.map(describeAnswer).join("; ");
}

function describeAnswer(answer: Result): string {
  // A write's result may be a lone revision. A delete or a touch negates it if the key was absent.
  if (typeof answer === "number") return answer < 0 ? "absent" : `revision ${answer}`;
  const decoded = (answer instanceof Uint8Array ? decode(answer) : answer) as readonly unknown[] | null;
  const shardResult = describeShardResult(decoded);
  if (shardResult !== null) return shardResult;
  if (isFailed(decoded) || isRefusal(decoded)) return "refused";
  return decoded === null ? "absent" : describeFound(decoded);
}

/** Describes a result that is an array. The array does not name its kind, so the types of its fields decide. */
function describeFound(found: readonly unknown[]): string {
  const [first, second, third] = found;
  // A transaction: [succeeded, revision, ...].
  if (typeof first === "boolean") return `${first ? "done" : "not done"}, revision ${String(second)}`;
  // An etcd transaction: [revision, succeeded, ...].
  if (typeof second === "boolean") return `${second ? "done" : "not done"}, revision ${String(first)}`;
  // A read of one key: [value, version].
  if (typeof first !== "number") return `${quoted(first as Value)} version ${String(second)}`;
  // A lone number says that the requested revision has been compacted.
  if (found.length === 1) return `the oldest revision is ${first}`;

  // The other results begin with a revision. A missing key: [revision, null].
  if (second === null) return `absent, revision ${first}`;
  // A single value, such as the number of deleted keys: [revision, value].
  if (!Array.isArray(second)) return `${String(second)}, revision ${first}`;
  // A page of a list: [revision, rows, hasMore].
  if (typeof third === "boolean") return `a list of ${second.length}${third ? " and more" : ""}, revision ${first}`;
  // One key's entry: [revision, [key, value, version, ...]].
  const [key, value, version] = second as unknown[];
  if (typeof key === "string") return `${describeFound([value, version])}, revision ${first}`;
  // A page of changes: [next revision, changes].
  return `changes: ${second.length}, next revision ${first}`;
}

export function textOf(value: Value): string {
  return typeof value === "string" ? value : `${value.length} bytes`;
}
