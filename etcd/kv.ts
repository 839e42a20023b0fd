// etcd's KV service. A call is validated (kv-requests.ts), checked against the caller's rights, and then run: through
// the log if any of its branches writes, and otherwise on this node's replica. The memory of its response is reserved
// first (kv-memory.ts).
//
// Before the rights are checked, the node must know that its copy of the users is current (confirmed-calls.ts). Range
// and Txn see to that themselves, because some reads need not wait. front.ts wraps the other methods in that wait.

import { getOrMake } from "../runtime/index.js";
import {
  DeleteStepAt,
  EtcdTxnResultAt,
  OpKind,
  PutFlag,
  PutStepAt,
  RangeFlag,
  RangeResultAt,
  RangeStepAt,
  StepAt,
  StepKind,
} from "../kvraft/internal.js";
import type { ByteString, DeleteResult, DeleteStep, EtcdTxnResult, Int64, PutResult } from "../kvraft/internal.js";
import type { PutStep, RangeResult, RangeStep } from "../kvraft/internal.js";
import { readAs, whenConfirmed, type Read } from "./confirmed-calls.js";
import { etcdError, EtcdError, Status, isEtcdError } from "./errors.js";
import { atRevision, writeWithOldRanges } from "./kv-history.js";
import { bytesOfReads, bytesOfResult, bytesOfWrites, MIN_CHANGE_BYTES } from "./kv-memory.js";
import { deleteStepOf, ParsedTxn, putStepOf, rangeStepOf } from "./kv-requests.js";
import { deleteResponseOf, putResponseOf, rangeResponseOf, txnResponseOf, type OldRanges } from "./kv-responses.js";
import type { ResponseHeader } from "./messages.js";
import type { Replica } from "./replica.js";
import type { Call, KvService, Rights } from "./rpc.js";

/** The ranges of one transaction may together return this many keys, or as many as the store has if that is more. */
const MAX_TXN_ROWS = 500_000;
/**
 * A compaction affects all users, so it needs the right to write this key, in which Kubernetes records its compactions.
 */
const COMPACTION_KEY = "compact_rev_key";

export function kvService(replica: Replica, maxTxnOps?: number): KvService {
  const compacted = (): number => replica.store.view.compacted;
  return {
    async range(request, call) {
      const step = rangeStepOf(request);
      const [, key, rangeEnd] = step;
      const isSerializable = request.serializable;
      // Only a range of several keys, which can be as large as the store, reserves memory.
      const reserve = (): Promise<void> | undefined =>
        rangeEnd === "" ? undefined : call.memory.reserveResponse(bytesOfReads(replica.store, [step]));

      // A range runs as a transaction [compares, success, failure] of one step. `readAs` checks the caller's rights.
      const read: Read = { branches: [[], [step], []], isSerializable, ranges: [[key, rangeEnd]], reserve };
      const result = await readAs(replica, read, call);
      return rangeResponseOf(headerOf(replica, result), firstResultOf(result) as RangeResult);
    },

    async put(request, call) {
      const step = putStepOf(request);
      checkWrite(call.rights, step);
      if (step[PutStepAt.lease] !== 0) {
        await call.rights.checkLease("write", step[PutStepAt.lease], call, [step[PutStepAt.key]]);
      }
      try {
        const result = await writeStep(replica, step, request.prevKv, call);
        return putResponseOf(headerOf(replica, result), firstResultOf(result) as PutResult);
      } catch (error) {
        if (step[PutStepAt.lease] === 0 || !isEtcdError(error, "keyNotFound")) throw error;
        // If both the key and the lease are missing, etcd names the key in a transaction but the lease in a single put.
        await replica.linearize();
        const lease = await replica.whenReadable(() => replica.store.leaseOf(step[PutStepAt.lease]));
        throw lease === undefined ? etcdError("leaseNotFound") : error;
      }
    },

    async deleteRange(request, call) {
      const step = deleteStepOf(request);
      checkWrite(call.rights, step);
      const result = await writeStep(replica, step, request.prevKv, call);
      return deleteResponseOf(headerOf(replica, result), firstResultOf(result) as DeleteResult);
    },

    async txn(request, call) {
      const txn = new ParsedTxn(request, compacted, maxTxnOps);
      const isReadOnly = txn.writes.length === 0;
      const outcome = isReadOnly ? readOnly(replica, txn, call) : whenConfirmed(call, () => write(replica, txn, call));
      const [result, oldRanges] = await outcome;
      return txnResponseOf(headerOf(replica, result), txn.branches, result, oldRanges);
    },

    async compact(request, { rights }) {
      rights.check("write", COMPACTION_KEY, "");
      if (request.revision < 0) throw etcdError("compacted");
      const revision = await replica.write<number>([OpKind.compact, request.revision]);
      // A serializable read only waits for the highest revision that this node has answered, and a compaction adds no
      // revision. So wait here until this replica has applied the compaction.
      await replica.linearize();
      return { header: replica.header(revision) };
    },
  };
}

function headerOf(replica: Replica, result: EtcdTxnResult): ResponseHeader {
  return replica.header(result[EtcdTxnResultAt.revision]);
}

function firstResultOf(result: EtcdTxnResult): unknown {
  return result[EtcdTxnResultAt.results][0];
}

function checkWrite(rights: Rights, step: PutStep | DeleteStep): void {
  const isPut = step[0] === StepKind.put;
  const rangeEnd = isPut ? "" : step[DeleteStepAt.rangeEnd];
  rights.check("write", step[StepAt.key], rangeEnd);

  const returnsPrevKv = isPut ? (step[PutStepAt.flags] & PutFlag.prevKv) !== 0 : step[DeleteStepAt.prevKv];
  if (returnsPrevKv) rights.check("read", step[StepAt.key], rangeEnd);
}

function hasLease(step: PutStep | DeleteStep): step is PutStep {
  return step[0] === StepKind.put && step[PutStepAt.lease] !== 0;
}

/** Checks all leases at once, so that they share a read barrier. */
function checkLeases(call: Call, puts: readonly PutStep[]): Promise<unknown> {
  const keysByLease = new Map<Int64, ByteString[]>();
  for (const [, key, , lease] of puts) getOrMake(keysByLease, lease, () => []).push(key);
  return Promise.all([...keysByLease].map(async ([id, keys]) => await call.rights.checkLease("write", id, call, keys)));
}

type Outcome = readonly [result: EtcdTxnResult, oldRanges?: OldRanges];

/** Returns the ranges for which a transaction needs the right to read. */
function rangesReadBy({ compares, ranges }: ParsedTxn): Read["ranges"] {
  return [...compares, ...ranges.map(([, key, rangeEnd]) => [key, rangeEnd] as const)];
}

async function readOnly(replica: Replica, txn: ParsedTxn, call: Call): Promise<Outcome> {
  const { branches, isSerializable } = txn;
  const reserve = async (): Promise<void> => {
    if (txn.ranges.length > 1) await checkRowCount(replica, txn.ranges, call);
    await call.memory.reserveResponse(bytesOfReads(replica.store, txn.ranges));
  };
  return [await readAs(replica, { branches, isSerializable, ranges: rangesReadBy(txn), reserve }, call)];
}

/**
 * Runs a transaction that may write. Its *old ranges* are those that name a revision. This node reads them from its own
 * history after the write (kv-history.ts). All other steps run when the log entry is applied.
 */
async function write(replica: Replica, txn: ParsedTxn, call: Call): Promise<Outcome> {
  const { branches, ranges, writes } = txn;
  for (const [key, rangeEnd] of rangesReadBy(txn)) call.rights.check("read", key, rangeEnd);
  for (const step of writes) checkWrite(call.rights, step);
  if (writes.some(hasLease)) await checkLeases(call, writes.filter(hasLease));

  const oldRanges = ranges.filter((step) => step[RangeStepAt.revision] > 0);
  if (oldRanges.length > 0) {
    await replica.linearize();
    await checkRowCount(replica, oldRanges, call);
  }

  const oldRangeBytes = bytesOfReads(replica.store, oldRanges);
  const loggedSteps = [...writes, ...ranges.filter((step) => step[RangeStepAt.revision] === 0)];
  await call.memory.reserveResponse(oldRangeBytes + bytesOfWrites(replica.store, loggedSteps));

  const outcome: Outcome =
    oldRanges.length === 0
      ? [await replica.write<EtcdTxnResult>([OpKind.etcdTxn, ...branches], call.holder)]
      : await writeWithOldRanges(replica, branches, oldRanges, call);
  correctReservation(call, outcome[0], oldRangeBytes);
  return outcome;
}

/** Runs a single put or delete. Its response is tiny, and needs no reservation, unless it returns the previous keys. */
function writeStep(replica: Replica, step: PutStep | DeleteStep, prevKv: boolean, call: Call): Promise<EtcdTxnResult> {
  const submit = (): Promise<EtcdTxnResult> => replica.write([OpKind.etcdTxn, [], [step], []], call.holder);
  if (!prevKv) return submit();

  // `reserveResponse` returns a promise only if it has to wait for room.
  const waiting = call.memory.reserveResponse(bytesOfWrites(replica.store, [step]));
  const written = waiting === undefined ? submit() : waiting.then(submit);
  return written.then((result) => correctReservation(call, result));
}

/** Replaces the estimated memory reservation of a write's response with its real size, and returns the result. */
function correctReservation({ memory }: Call, result: EtcdTxnResult, oldRangeBytes = 0): EtcdTxnResult {
  if (memory.correctResponse(oldRangeBytes + bytesOfResult(result))) return result;
  const what = `the write was applied at revision ${result[EtcdTxnResultAt.revision]}, but the node has no memory for the keys that it returns`;
  throw new EtcdError(Status.unknown, `kvraft: ${what}; do not repeat it, and read large values outside of a write`);
}

/**
 * Refuses local reads whose result could exhaust the heap: a small request can name the whole store thousands of times.
 */
async function checkRowCount(replica: Replica, ranges: readonly RangeStep[], call: Call): Promise<void> {
  const { store } = replica;
  const multiKeyRanges = ranges.filter(
    (step) => step[RangeStepAt.rangeEnd] !== "" && (step[RangeStepAt.flags] & RangeFlag.countOnly) === 0,
  );
  if (multiKeyRanges.length < 2) return;
  const maxRows = Math.max(MAX_TXN_ROWS, store.size);

  // First try an upper bound: no range has more keys than the store, plus one for each change in the history.
  const maxKeys = store.size + store.historyBytes / MIN_CHANGE_BYTES;
  const upperBound = multiKeyRanges.reduce((sum, step) => sum + rowsOf(step, maxKeys), 0);
  if (upperBound <= maxRows) return;

  // Count the keys. A range at a compacted or future revision would make the count fail, although its branch may never
  // run. So such a range is counted at the latest revision (0).
  const { compacted, history, revision } = store.view;
  // Undoing the history's oldest revision gives the keys as they were one revision earlier.
  const earliest = Math.max(compacted, history.oldest - 1);
  const isInHistory = (at: number): boolean => at >= earliest && at <= revision;
  const counting = multiKeyRanges
    .map((step) => (isInHistory(step[RangeStepAt.revision]) ? step : atRevision(step, 0)))
    .map((step) => step.with(RangeStepAt.flags, RangeFlag.countOnly) as unknown as RangeStep);
  const counted = await replica.read([[], counting, []], call);
  const results = counted[EtcdTxnResultAt.results] as readonly RangeResult[];
  const counts = results.map((result) => result[RangeResultAt.count]);
  const rows = multiKeyRanges.reduce((sum, step, i) => sum + rowsOf(step, counts[i] as number), 0);
  if (rows <= maxRows) return;
  const what = `the ranges of this transaction hold ${rows} keys (limit: ${maxRows})`;
  throw new EtcdError(Status.resourceExhausted, `kvraft: ${what}; give them limits, or read them in separate calls`);
}

/** Returns the number of rows in the result of a range that has `keyCount` keys. A limit of 0 means none. */
function rowsOf(step: RangeStep, keyCount: number): number {
  return Math.min(step[RangeStepAt.limit] || Infinity, keyCount);
}
