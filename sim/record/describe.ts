import { decode } from "../../runtime/index.js";
import {
  fromByteString,
  isFailed,
  OpKind,
  QueryKind,
  StepKind,
  touchedByWrite,
  type Branches,
  type EtcdStep,
  type Query,
  type Value,
  type LeaderOp,
  type WriteOp,
} from "../../kvraft/internal.js";
import { EntryKind, type Result, type Entry, type Slot } from "../../service/internal.js";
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
      return `end session ${entry[1]}`;
    case EntryKind.batch:
      return describeRequest(entry[1], entry[3], entry[4]);
    case EntryKind.bundle:
      return entry[1].map(describeEntry).join("; ");
    case EntryKind.plain:
      return describeSlot(entry[1]);
    case EntryKind.pass:
      return "reads wait for this";
    case EntryKind.rules:
      return entry.length === 2 ? `rules ${entry[1]} begin` : `cluster version ${entry[2]} begins`;
    case EntryKind.settings:
      return `time ${entry[1]} ms, limits ${entry.slice(2).join("/")}`;
    default:
      return "a command that this version does not know";
  }
}

export function describeRequest(session: number, firstSeq: number, slots: readonly Slot<WriteOp>[]): string {
  return `${slots.map(describeSlot).join("; ")} · session ${session} no. ${firstSeq}`;
}

function describeSlot(slot: Slot<WriteOp | LeaderOp>): string {
  if (slot === null) return "given up";
  if (isShardCall(slot)) return describeShardCall(slot, describeSlot);
  switch (slot[0]) {
    case OpKind.put:
      return `put ${slot[1]} ${quote(textOf(slot[2]), LONGEST_VALUE)}`;
    case OpKind.append:
      return `append ${slot[1]} ${quote(textOf(slot[2]), LONGEST_VALUE)}`;
    case OpKind.delete:
      return `delete ${slot[1]}`;
    case OpKind.putIf:
      return `put ${slot[1]} ${quote(textOf(slot[2]), LONGEST_VALUE)} if version ${slot[3]}`;
    case OpKind.putFor:
      return `put ${slot[1]} ${quote(textOf(slot[2]), LONGEST_VALUE)} for ${slot[4]} ms`;
    case OpKind.increment:
      return `increment ${slot[1]} by ${slot[2]}`;
    case OpKind.deleteRange:
      return `delete all of ${slot[1]}*`;
    case OpKind.transaction:
      return `transaction on ${[...new Set(Object.values(touchedByWrite(slot)).flat())].join(", ")}`;
    case OpKind.grant:
      return `lease ${slot[1]} for ${slot[2]} ms`;
    case OpKind.revoke:
      return `end lease ${slot[1]}`;
    case OpKind.etcdTxn:
      return describeTxn([slot[1], slot[2], slot[3]]);
    case OpKind.compact:
      return `compact at revision ${slot[1]}`;
    case OpKind.etcdGrant:
      return `lease ${slot[1]} for ${slot[2]} ms`;
    case OpKind.etcdRevoke:
      return `end lease ${slot[1]}`;
    case OpKind.expire:
      return `expire ${slot[2].map((lease) => `lease ${lease}`).join(", ")}`;
    case OpKind.checkpoint:
      return `lease clock ${slot[2]} ms${slot[3].map((lease) => `, renew lease ${lease}`).join("")}`;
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
      return `read ${describeRange(step[1], step[2])}${at(step[4])}`;
    case StepKind.put:
      return `put ${fromByteString(step[1])} ${quote(textOf(step[2]), LONGEST_VALUE)}`;
    case StepKind.delete:
      return `delete ${describeRange(step[1], step[2])}`;
    case StepKind.txn:
      return `(${describeTxn([step[1], step[2], step[3]])})`;
  }
}

function describeRange(key: string, rangeEnd: string): string {
  if (rangeEnd === "\0") return key === "\0" ? "all keys" : `${fromByteString(key)} onwards`;
  return rangeEnd === "" ? fromByteString(key) : `${fromByteString(key)} up to ${fromByteString(rangeEnd)}`;
}

export function describeQueries(queries: readonly Query[]): string {
  return queries.map(describeQuery).join("; ");
}

function describeQuery(query: Query): string {
  if (typeof query === "string") return `read ${query}`;
  if (isShardCall(query)) return describeShardCall(query, describeQuery);
  switch (query[0]) {
    case QueryKind.entry:
      return `read ${query[1]}${at(query[2])}`;
    case QueryKind.list:
      return `list ${query[1]}*${at(query[6])}`;
    case QueryKind.changes:
      return `changes to ${query[1]}* from ${query[2] === 0 ? "now" : `revision ${query[2]}`} on`;
    case QueryKind.readIndex:
      return "read index";
    case QueryKind.leaseTtl:
      return `time to live of lease ${query[1]}`;
    case QueryKind.renewLease:
      return `keep lease ${query[1]}`;
  }
}

const at = (revision: number): string => (revision === 0 ? "" : ` at revision ${revision}`);

export function describeAnswers(answers: readonly Result[]): string {
  return answers.map(describeAnswer).join("; ");
}

function describeAnswer(answer: Result): string {
  if (typeof answer === "number") return answer < 0 ? "absent" : `revision ${answer}`;
  const found = (answer instanceof Uint8Array ? decode(answer) : answer) as readonly unknown[] | null;
  const ofShards = describeShardResult(found);
  if (ofShards !== null) return ofShards;
  if (isFailed(found)) return "refused";
  return found === null ? "absent" : describeFound(found);
}

/** A value and its version, or what a revision held. */
function describeFound(found: readonly unknown[]): string {
  const [first, second, third] = found;
  if (typeof first === "boolean") return `${first ? "done" : "not done"}, revision ${String(second)}`;
  if (typeof second === "boolean") return `${second ? "done" : "not done"}, revision ${String(first)}`;
  if (typeof first !== "number") return `${quote(textOf(first as Value), LONGEST_VALUE)} version ${String(second)}`;
  if (found.length === 1) return `the oldest revision is ${first}`;
  if (typeof third === "number") return "refused";
  if (second === null) return `absent, revision ${first}`;
  if (!Array.isArray(second)) return `${String(second)}, revision ${first}`;
  if (typeof third === "boolean") return `a list of ${second.length}${third ? " and more" : ""}, revision ${first}`;
  if (typeof second[0] === "string") return `${describeFound(second.slice(1))}, revision ${first}`;
  return `changes: ${second.length}, next revision ${first}`;
}

export function textOf(value: Value): string {
  return typeof value === "string" ? value : `${value.length} bytes`;
}
