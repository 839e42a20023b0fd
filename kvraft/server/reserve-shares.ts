// Says which commands may use the reserve of a full store (service/server/reserve.ts), and how much of it.
//
// Jobs, locks and the workers of a queue are what empties a store. A program may grant a lease for each key that it
// then fails to put, and any number of callers may wait for a lock. So each kind leaves a part of the reserve to the
// next.

import { addsData } from "../command-table.js";
import { isInQueue, isQueueKey, JOBS, OpAt, OpKind, PutForAt, type TransactionOp, type WriteOp } from "../commands.js";
import { branchesOf, StepKind, type EtcdStep } from "../etcd-commands.js";
import { sharesOfSteps, steersWorkers } from "./queue-shares.js";
import { ReserveShare } from "./reserve-share.js";

/** A job's own keys, unlike those of its wait queue, have a dot after the job's name. */
const JOB_KEY = /\/\.(last|schedule|poll|outage|clock\.[^/]*)$/;

/** Returns a command's share of the reserve, or undefined if it adds no data. */
export function reserveShareOf(op: WriteOp | TransactionOp): number | undefined {
  switch (op[0]) {
    case OpKind.grant:
    case OpKind.etcdGrant:
      return ReserveShare.lease;
    case OpKind.put:
      return steersWorkers(op) ? ReserveShare.lease : shareOfKey(op[OpAt.key]);
    case OpKind.putFor: {
      const key = op[PutForAt.key];
      const queue = op[PutForAt.queue];
      if (queue === undefined || !isQueueKey(key) || !isInQueue(queue, key)) return shareOfKey(key);
      return key.startsWith(JOBS) ? ReserveShare.job : ReserveShare.lock;
    }
    case OpKind.transaction:
      return lowest(sharesOfSteps(op, reserveShareOf));
    case OpKind.etcdTxn: {
      const [, success, failure] = branchesOf(op);
      return lowest([...success, ...failure].map(shareOfEtcdStep));
    }
    default:
      return addsData(op) ? ReserveShare.ordinary : undefined;
  }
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
