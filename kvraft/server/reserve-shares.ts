// Says which commands may use the reserve of a full store (service/server/reserve.ts), and how much of it.
//
// Jobs, locks and the workers of a queue are what empties a store. A program may grant a lease for each key that it
// then fails to put, and any number of callers may wait for a lock. So each kind leaves a part of the reserve to the
// next.

import { addsData, stepsIn } from "../command-table.js";
import { isInQueue, isQueueKey, JOBS, OpAt, OpKind, PutForAt, TransactionAt } from "../commands.js";
import { leaseOfPut, QUEUE_TASKS, QUEUE_WORKERS, ttlOfPut, type TransactionOp, type WriteOp } from "../commands.js";
import { branchesOf, StepKind, type EtcdStep } from "../etcd-commands.js";
import type { TransactionWrite } from "../store/transactions.js";

/** The fraction of the reserve that a command may fill. */
export const ReserveShare = { ordinary: 0, finish: 1 / 4, lease: 1 / 2, lock: 3 / 4, job: 1 } as const;

/** A job's own keys, unlike those of its wait queue, have a dot after the job's name. */
const JOB_KEY = /\/\.(last|schedule|poll|outage|clock\.[^/]*)$/;

/** Returns a command's share of the reserve, or undefined if it adds no data. */
export function reserveShareOf(op: WriteOp | TransactionOp): number | undefined {
  switch (op[0]) {
    case OpKind.grant:
    case OpKind.etcdGrant:
      return ReserveShare.lease;
    case OpKind.put: {
      const key = op[OpAt.key];
      const isOnSharedLease = Boolean(leaseOfPut(op)) && ttlOfPut(op) === undefined;
      return isOnSharedLease && isInPart(key, QUEUE_WORKERS) ? ReserveShare.lease : shareOfKey(key);
    }
    case OpKind.putFor: {
      const key = op[PutForAt.key];
      const queue = op[PutForAt.queue];
      if (queue === undefined || !isQueueKey(key) || !isInQueue(queue, key)) return shareOfKey(key);
      return key.startsWith(JOBS) ? ReserveShare.job : ReserveShare.lock;
    }
    case OpKind.transaction:
      return shareOfTransaction(op);
    case OpKind.etcdTxn: {
      const [, success, failure] = branchesOf(op);
      return lowest([...success, ...failure].map(shareOfEtcdStep));
    }
    default:
      return addsData(op) ? ReserveShare.ordinary : undefined;
  }
}

/**
 * A work queue's own transactions have a condition on a worker's key, and write only other keys of that queue. They
 * need little room, for a short time. One that first deletes a task is a `finish`, which has a program's writes too.
 */
function shareOfTransaction(op: TransactionWrite): number | undefined {
  const steps = stepsIn(op);
  const share = lowest(steps.map(reserveShareOf));
  if (share === undefined) return undefined;

  const [worker = ""] = op[TransactionAt.conditions].find(([key]) => isInPart(key, QUEUE_WORKERS)) ?? [];
  const queuePrefix = worker.slice(0, worker.indexOf("/.") + 2);
  const isOwn = ([, key]: TransactionOp): boolean => key !== worker && key.startsWith(queuePrefix);
  if (worker !== "" && steps.every(isOwn)) return ReserveShare.job;
  const [kind, key] = steps[0] as TransactionOp;
  return kind === OpKind.delete && isInPart(key, QUEUE_TASKS) ? ReserveShare.finish : share;
}

/** No part of a queue's name begins with a dot, so a task's id cannot pass for a part. */
function isInPart(key: string, part: string): boolean {
  return key.startsWith(part, key.indexOf("/."));
}

function shareOfKey(key: string): number {
  return key.startsWith(JOBS) && JOB_KEY.test(key) ? ReserveShare.job : ReserveShare.ordinary;
}

/** The locks and elections of etcd put the key `NAME/LEASE`, with the id of its own lease in hex. */
function shareOfEtcdStep(step: EtcdStep): number | undefined {
  if (step[0] === StepKind.txn) return ReserveShare.ordinary;
  if (step[0] !== StepKind.put) return undefined;
  const [, key, , lease] = step;
  return lease !== 0 && key.endsWith(`/${lease.toString(16)}`) ? ReserveShare.lock : ReserveShare.ordinary;
}

function lowest(shares: readonly (number | undefined)[]): number | undefined {
  const defined = shares.filter((share) => share !== undefined);
  return defined.length === 0 ? undefined : defined.reduce((one, other) => Math.min(one, other));
}
