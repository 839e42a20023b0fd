// Admission control for expensive etcd calls.
//
// The store bounds the work of one transaction, but the node's client batches many into one log entry, and all other
// calls wait for that entry. So a node keeps only about one transaction's maximum of estimated work in flight, with
// fair queuing across users (see `Replica.write`). Cheap calls never wait here.

import {
  boundsOfRange,
  MAX_TXN_RESULT_BYTES,
  MAX_TXN_WORK,
  PutFlag,
  PutStepAt,
  RangeStepAt,
  StepKind,
  TxnStepAt,
} from "../kvraft/internal.js";
import type { Branches, ByteString, EtcdStep, KvStore } from "../kvraft/internal.js";

/** A command with less estimated work than this costs about as much as receiving it, and bypasses admission control. */
export const CHEAP_WORK = 256;
/** Deleting, sorting or returning a key takes up to this many times as long as visiting it. */
const KEY_WORK = 8;
const BYTES_PER_WORK = MAX_TXN_RESULT_BYTES / MAX_TXN_WORK;

/**
 * Estimates the work of a transaction from this replica's keys, as an integer in the units of `MAX_TXN_WORK`. It counts
 * both branches, and assumes that the keys of a range have the store's average size.
 */
export function estimateWork(store: KvStore, txn: Branches): number {
  let work = 0;
  const read = (key: ByteString, rangeEnd: ByteString): void => {
    if (work >= MAX_TXN_WORK) return;
    const { items } = store.view;
    if (rangeEnd === "") {
      work += (items.get(key)?.bytes ?? 0) / BYTES_PER_WORK;
    } else {
      const averageBytes = store.bytes / Math.max(1, store.size);
      work += items.countIn(...boundsOfRange(key, rangeEnd)) * (KEY_WORK + averageBytes / BYTES_PER_WORK);
    }
  };
  // A step is a tuple. Its first element is its kind, and the `...At` tables name the other positions.
  const visit = (step: EtcdStep): void => {
    work += KEY_WORK;
    if (step[0] === StepKind.txn) {
      for (const [key, rangeEnd] of step[TxnStepAt.compares]) read(key, rangeEnd);
      work += step[TxnStepAt.compares].length;
      step[TxnStepAt.success].forEach(visit);
      step[TxnStepAt.failure].forEach(visit);
    } else if (step[0] !== StepKind.put) {
      read(step[RangeStepAt.key], step[RangeStepAt.rangeEnd]);
    } else if ((step[PutStepAt.flags] & (PutFlag.prevKv | PutFlag.ignoreValue)) !== 0) {
      read(step[PutStepAt.key], "");
    }
  };
  visit([StepKind.txn, ...txn]);
  return Math.min(Math.ceil(work), MAX_TXN_WORK);
}
