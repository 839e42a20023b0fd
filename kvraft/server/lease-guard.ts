// Permissions for leases. Revoking a lease deletes its keys and a keep-alive keeps them, so both take the right to write all of
// them.
//
// A key that the lease's owner may not write would therefore take the lease away from its owner. So the leader records the owner
// with each grant, and refuses to attach such a key. Ownership itself gives no right: it only decides which attachments are
// refused.

import type { Caller } from "../../labrpc/internal.js";
import type { Guard } from "../../service/internal.js";
import { leaseOfPut, OpKind, QueryKind, type Query, type TransactionOp, type WriteOp } from "../commands.js";
import type { Int64 } from "../etcd-commands.js";
import type { KvStore } from "../store/kv-store.js";
import { prefixEnd } from "../store/ordered-map.js";

/** The permissions of a key/value store. */
export interface KvGuard extends Guard<WriteOp, Query> {
  /**
   * Returns a prefix of `key` under which the named user may write every key, or undefined if the user may not write `key`. Without
   * this method, leases have no owners, and a keep-alive is checked key by key.
   */
  writablePrefix?(user: string, key: string): string | undefined;
}

/**
 * Adds lease permissions to a guard that checks keys. `isCurrent` says whether the store has applied all that earlier leaders
 * committed.
 */
export function withLeases(guard: KvGuard, store: KvStore, isCurrent: () => boolean): Guard<WriteOp, Query> {
  /** Skip scan: the lease's keys are sorted, so one check covers all that lie under one of the caller's prefixes. */
  const ofLease = (caller: Caller, id: Int64): string | null => {
    const lease = store.leases.get(id);
    for (let key = lease?.keyFrom(""); key !== undefined;) {
      const why = guard.command(caller, [OpKind.delete, key]);
      if (why !== null) return why;
      const prefix = guard.writablePrefix?.(userOf(caller), key);
      const next = prefix === undefined ? `${key}\0` : prefixEnd(prefix);
      key = next === "" ? undefined : lease?.keyFrom(next);
    }
    return null;
  };
  const ofAttachment = (op: WriteOp | TransactionOp): string | null => {
    if (op[0] === OpKind.transaction) {
      return [...op[2], ...op[3]].map(ofAttachment).find((why) => why !== null) ?? null;
    }
    const id = leaseOfPut(op);
    const owner = id === undefined ? undefined : store.leases.get(id)?.owner;
    if (owner === undefined || guard.writablePrefix === undefined) return null;
    const key = op[1] as string;
    if (guard.writablePrefix(owner, key) !== undefined) return null;
    const shown = JSON.stringify(key.slice(0, 100));
    return `the user that opened this lease may not write ${shown}, and could no longer renew the lease; open another lease for this key`;
  };
  return {
    // A new leader checks lease permissions only once it has caught up: a lease that it has not applied would seem to have no
    // keys, so any caller would be allowed.
    canJudge: (caller, ops = [], queries = []) =>
      (guard.canJudge?.(caller, ops, queries) ?? true) &&
      (isCurrent() || !(ops.some(usesLease) || queries.some((query) => query[0] === QueryKind.renewLease))),
    command: (caller, op) =>
      op[0] === OpKind.revoke ? ofLease(caller, op[1]) : (guard.command(caller, op) ?? ofAttachment(op)),
    question: (caller, query) =>
      query[0] === QueryKind.renewLease ? ofLease(caller, query[1]) : guard.question(caller, query),
  };
}

/** Returns the writes with the caller as the owner of each lease that they open. */
export function withOwners(ops: readonly (WriteOp | null)[], caller: Caller): readonly (WriteOp | null)[] {
  if (!ops.some((op) => op?.[0] === OpKind.grant)) return ops;
  return ops.map((op) => (op?.[0] === OpKind.grant ? [op[0], op[1], op[2], userOf(caller)] : op));
}

function usesLease(op: WriteOp | TransactionOp | null): boolean {
  if (op?.[0] === OpKind.transaction) return op[2].some(usesLease) || op[3].some(usesLease);
  return op !== null && (op[0] === OpKind.revoke || leaseOfPut(op) !== undefined);
}

/** Returns the caller's user name. A node has all rights, so it gets "", like the operator who uses the nodes' secret. */
function userOf({ name, role }: Caller): string {
  return role === "node" ? "" : name;
}
