// Says how much of a full store's reserve the writes of a work queue (queue/layout.ts) may use, for reserve-shares.ts.
//
// The workers are what empties a store, so they must go on. But a backlog has any number of tasks, and what each of
// them adds for good must not use up the reserve:
//
//     a claim, or a move that grows nothing    all of the reserve, because it needs no room for long
//     a move to a longer key                   `longerKey`
//     a program's writes in a `finish`         `finish`
//     the text of an error                     `errorText`

import { isWorkerLeaseId } from "../client/ids.js";
import { stepsIn } from "../command-table.js";
import { GrantAt, leaseOfPut, OpAt, OpKind, PutAt, QueuePart, TransactionAt, ttlOfPut } from "../commands.js";
import type { TransactionOp, WriteOp } from "../commands.js";
import type { TransactionWrite } from "../store/transactions.js";
import { ReserveShare } from "./reserve-share.js";

/** No part of a queue's name begins with a dot, so a task's id cannot pass for a part. */
const isInPart = (key: string, part: string): boolean => key.startsWith(part, key.indexOf("/."));
const queueOf = (key: string): string => key.slice(0, key.indexOf("/.") + 2);
const isTask = (key: string): boolean => isInPart(key, QueuePart.tasks) || isInPart(key, QueuePart.dead);

/** Returns what a task's key keeps in a move: `UNIQUE`, and the id. */
function identityOf(key: string): { readonly unique?: string; readonly id?: string } {
  return /\/\d{14}-(?<unique>[^/]+)\/[\d.]+\/(?<id>.*)$/s.exec(key.slice(queueOf(key).length))?.groups ?? {};
}

/** Whether a command starts a worker or pauses a queue. There are few of these, so a full disk takes them too. */
export function steersWorkers(op: WriteOp | TransactionOp): boolean {
  if (op[0] === OpKind.grant) return isWorkerLeaseId(op[GrantAt.lease]);
  if (op[0] !== OpKind.put || ttlOfPut(op) !== undefined) return false;
  const key = op[PutAt.key];
  if (leaseOfPut(op)) return isInPart(key, QueuePart.workers);
  return key.endsWith(QueuePart.paused) && isInPart(key, QueuePart.paused) && op[PutAt.value] === "";
}

/** Returns the share of each step of a transaction. `shareOf` gives the share that a step has on its own. */
export function sharesOfSteps(
  op: TransactionWrite,
  shareOf: (step: TransactionOp) => number | undefined,
): (number | undefined)[] {
  const [worker] = op[TransactionAt.conditions].find(([key]) => isInPart(key, QueuePart.workers)) ?? [];
  /** The task that the transaction has deleted last. */
  let deleted: string | undefined;
  return (stepsIn(op) as readonly TransactionOp[]).map((step) => {
    const key = step[OpAt.key];
    if (step[0] === OpKind.delete && isTask(key)) deleted = key;
    const share = shareOf(step);
    if (share === undefined) return undefined;
    if (deleted !== undefined) return shareAfterDelete(step, deleted);
    // Handing out tasks has a condition on a worker's key, and writes only other keys of that queue.
    return worker !== undefined && key !== worker && key.startsWith(queueOf(worker)) ? ReserveShare.job : share;
  });
}

function shareAfterDelete(step: TransactionOp, deleted: string): number {
  const key = step[OpAt.key];
  const queue = queueOf(deleted);
  if (step[0] !== OpKind.put || !key.startsWith(queue)) return ReserveShare.finish;

  const { unique, id } = identityOf(deleted);
  // The record of the task's id is replaced by one that is no longer.
  if (key === `${queue.slice(0, -2)}${QueuePart.ids}${id}`) return ReserveShare.job;
  if (isInPart(key, QueuePart.errors)) return ReserveShare.errorText;
  const isMove = isTask(key) && identityOf(key).unique === unique;
  const value = step[PutAt.value];
  if (!isMove || typeof value !== "string") return ReserveShare.finish;
  // A dead letter has its error behind a line break.
  if (value.includes("\n")) return ReserveShare.errorText;
  return key.length > deleted.length ? ReserveShare.longerKey : ReserveShare.job;
}
