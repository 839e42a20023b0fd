// Keeps the etcd services from serving a call on stale permissions.
//
// Users and their rights are replicated in a different consensus group than the keys, so a node can have the newest
// keys and still not know that a user has been removed. Its copy of the users is *confirmed* while it is known to be
// current (confirmation.ts). Most calls wait for that, and `confirmed` wraps their methods. The cluster's owner has
// every right and never waits; its calls have no `rights.login`.
//
// Status, MemberList, Authenticate and serializable reads must work without a majority, so they use the rights that the
// node last confirmed. If those rights refuse the caller, the node waits up to 3 s for newer ones. If it has confirmed
// none since its start, these calls wait too.
//
// Old rights must not reveal newer data, so a serializable read (`readAs`) returns the keys as of the last
// confirmation. For example, if the users were last confirmed at revision 40 and the store is now at 42, it reads
// at 40. It waits for a new confirmation instead if it has compares or nested transactions, if the history lacks
// revision 40, or if this node has already answered a later write.

import { BranchesAt, EtcdTxnResultAt, RangeStepAt, StepKind } from "../kvraft/internal.js";
import type { Branches, ByteString, EtcdTxnResult, RangeStep } from "../kvraft/internal.js";
import { isEtcdError } from "./errors.js";
import { atRevision } from "./kv-history.js";
import type { Replica } from "./replica.js";
import type { Call, Unary, UserLogin } from "./rpc.js";

/** Returns undefined if the caller's rights are confirmed, and otherwise waits for that. @throws EtcdError */
export function untilConfirmed(call: Pick<Call, "rights" | "signal">, timeoutMs?: number): Promise<void> | undefined {
  const confirmation = call.rights.login?.confirmation;
  return confirmation?.isConfirmed() === false ? confirmation.wait(call.signal, timeoutMs) : undefined;
}

/** Runs `act` as soon as the caller's rights are confirmed, unless its user or credential has been revoked. */
export async function whenConfirmed<T>(call: Call, act: () => Promise<T>): Promise<T> {
  const waiting = untilConfirmed(call);
  if (waiting !== undefined) await waiting;
  call.rights.login?.check();
  return await act();
}

/** Wraps unary methods so that they run only under confirmed rights. */
export function confirmed<T extends Record<string, Unary<never, unknown>>>(methods: T): T {
  const wrap =
    (method: Unary<never, unknown>): Unary<never, unknown> =>
    (request, call) =>
      call.rights.login === undefined ? method(request, call) : whenConfirmed(call, () => method(request, call));
  return Object.fromEntries(Object.entries(methods).map(([name, method]) => [name, wrap(method)])) as T;
}

/** A Range or a read-only Txn, in the store's form. */
export interface Read {
  readonly branches: Branches;
  readonly isSerializable: boolean;
  /** The ranges that it reads or compares. */
  readonly ranges: readonly (readonly [key: ByteString, rangeEnd: ByteString, ...unknown[]])[];
  /** Reserves the memory of the response, once the replica is recent enough. */
  readonly reserve: () => Promise<void> | undefined;
}

/**
 * Checks a read against the caller's rights, and runs it. The result contains no write that the store has applied since
 * those rights were last confirmed. Only a serializable read makes do with the last confirmed rights. @throws EtcdError
 */
export async function readAs(replica: Replica, read: Read, call: Call): Promise<EtcdTxnResult> {
  const { rights } = call;
  const { login } = rights;
  const check = (): void => {
    login?.check();
    for (const [key, rangeEnd] of read.ranges) rights.check("read", key, rangeEnd);
  };
  if (login !== undefined && !login.confirmation.isConfirmed()) await awaitVerdict(login, read, call);
  check();
  await (read.isSerializable ? replica.catchUp() : replica.linearize());
  await read.reserve();
  if (login === undefined) return await replica.read(read.branches, call);
  for (;;) {
    const result = await readIfCovered(replica, login, read, call);
    // The rights may have changed while the read was waiting.
    if (result !== undefined) return (check(), result);
    await login.confirmation.wait(call.signal);
  }
}

/** Waits for a confirmation, unless the read is serializable and the last confirmed rights allow it. */
async function awaitVerdict({ confirmation, mayRead }: UserLogin, read: Read, { signal }: Call): Promise<void> {
  if (!read.isSerializable) {
    await confirmation.wait(signal);
  } else if (!confirmation.isFinal(read.ranges.every(([key, rangeEnd]) => mayRead(key, rangeEnd)))) {
    await confirmation.awaitFinal(signal);
  }
}

/** Runs a read. Returns undefined if it needs data that the store has applied after the last confirmation. */
async function readIfCovered(
  replica: Replica,
  { confirmation }: UserLogin,
  { branches, isSerializable }: Read,
  call: Call,
): Promise<EtcdTxnResult | undefined> {
  const isCovered = (revision: number): boolean => revision <= confirmation.revision || confirmation.isConfirmed();
  if (isCovered(replica.store.revision)) {
    const result = await replica.read(branches, call);
    if (isCovered(result[EtcdTxnResultAt.revision])) return result;
  }
  // A serializable read includes every write that this node has answered.
  const mayBeOld = isSerializable && confirmation.revision >= Math.max(1, replica.answered);
  return mayBeOld ? await readAt(replica, branches, confirmation.revision, call) : undefined;
}

/**
 * Reads ranges as of an earlier revision. Returns undefined if the transaction has anything but ranges, if one of them
 * asks for a later revision, or if the history no longer has `revision`.
 */
async function readAt(
  replica: Replica,
  branches: Branches,
  revision: number,
  call: Call,
): Promise<EtcdTxnResult | undefined> {
  // `branches` is the tuple [compares, success, failure].
  const steps = branches[BranchesAt.success];
  const ranges = steps.filter((step): step is RangeStep => step[0] === StepKind.range);
  if (branches[BranchesAt.compares].length > 0 || ranges.length < steps.length) return undefined;
  if (ranges.some((step) => step[RangeStepAt.revision] > revision)) return undefined;
  const pinned = ranges.map((step) => (step[RangeStepAt.revision] > 0 ? step : atRevision(step, revision)));
  try {
    const result = await replica.read([[], pinned, []], call);
    return result.with(EtcdTxnResultAt.revision, revision) as unknown as EtcdTxnResult;
  } catch (error) {
    if (isEtcdError(error, "compacted")) return undefined;
    throw error;
  }
}
