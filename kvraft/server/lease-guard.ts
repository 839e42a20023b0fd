// Permissions for leases. Revoking a lease deletes its keys and a keep-alive keeps them, so both take the right to
// write all of them.
//
// That rule alone would let one user break another's lease. Say Alice opens a lease, and Bob attaches a key that Alice
// may not write: Alice can no longer renew it. Bob can learn the id, because etcd's API shows the lease of every key.
// So the leader records who opened each lease, its *owner*, and refuses to attach a key that the owner may not write.
//
// Ownership itself gives no right, and users may share a lease. The lease behind a single key's TTL is *dedicated* to
// that key. Nobody has opened it, so attaching another key to it takes the right to write the first.
//
// Like a `Guard`, each check here returns the reason for a denial, or null if the caller is allowed.

import type { Caller } from "../../labrpc/internal.js";
import type { Guard } from "../../service/internal.js";
import { stepsIn, usesLease } from "../command-table.js";
import {
  GrantAt,
  leaseOfPut,
  OpAt,
  OpKind,
  QueryKind,
  RenewLeaseQueryAt,
  RevokeAt,
  type Query,
  type WriteOp,
} from "../commands.js";
import type { Int64 } from "../etcd-commands.js";
import { fromByteString, prefixEnd } from "../keys.js";
import type { Writers } from "./orphan-leases.js";
import type { KvStore } from "../store/kv-store.js";

/** The permissions of a key/value store. */
export interface KvGuard extends Guard<WriteOp, Query> {
  /**
   * Returns a prefix of `key` under which the named user may write every key, or undefined if the user may not write
   * `key`. Without this method, leases have no owners, any caller may attach keys, and a keep-alive is checked key by
   * key.
   */
  writablePrefix?(user: string, key: string): string | undefined;
  /**
   * Returns the reason why the caller may not move shards or change the shard map, or null if it is an operator.
   * Default: only nodes, and callers that may write every key, are operators.
   */
  operator?(caller: Caller): string | null;
  /** @internal The users that may write. The leader ends the empty leases of all others (orphan-leases.ts). */
  readonly writers?: Writers;
}

/** The denial does not name the key, which the caller may have no right to see. */
const FOREIGN_LEASE = "this lease has a key that the caller may not write; open a lease of your own";

/**
 * Adds lease permissions to a guard that checks keys. `isCurrent` says whether the store has applied all that earlier
 * leaders committed.
 */
export function withLeases(guard: KvGuard, store: KvStore, isCurrent: () => boolean): Guard<WriteOp, Query> {
  /**
   * Converts a prefix of a key from text to its stored form. Returns undefined if the result is not a prefix of the
   * stored `key`. That can happen if the prefix ends in the middle of a character.
   */
  const storedPrefix = (key: string, text: string | undefined): string | undefined => {
    const prefix = text === undefined ? undefined : store.view.encodeKey(text);
    return prefix !== undefined && key.startsWith(prefix) ? prefix : undefined;
  };

  /** Checks that the caller may write every key of a lease. */
  const checkLeaseKeys = (caller: Caller, id: Int64): string | null => {
    const lease = store.leases.get(id);
    for (let key = lease?.keyFrom(""); key !== undefined;) {
      const text = fromByteString(key);
      // The guard judges only commands, so ask it whether the caller could delete the key.
      if (guard.command(caller, [OpKind.delete, text]) !== null) return FOREIGN_LEASE;

      // The keys are sorted, so skip all that lie under the same writable prefix.
      const prefix = storedPrefix(key, guard.writablePrefix?.(userOf(caller), text));
      const next = prefix === undefined ? successorOf(key) : prefixEnd(prefix);
      const coversAllLaterKeys = next === "";
      if (coversAllLaterKeys) break;
      key = lease?.keyFrom(next);
    }
    return null;
  };

  /** Checks that the owner of a lease, if it has one, may write a key. */
  const checkOwner = (id: number, key: string): string | null => {
    const owner = store.leases.get(id)?.owner;
    if (owner === undefined || guard.writablePrefix?.(owner, key) !== undefined) return null;
    const shown = JSON.stringify(key.slice(0, 100));
    return `the user that opened this lease may not write ${shown}, and could no longer renew the lease; open another lease for this key`;
  };

  /** Checks each key that a write attaches to a lease. */
  const checkAttachments = (caller: Caller, op: WriteOp): string | null => {
    if (guard.writablePrefix === undefined || !usesLease(op)) return null;
    const checked = new Set<number>();
    for (const put of op[0] === OpKind.transaction ? stepsIn(op) : [op]) {
      const id = leaseOfPut(put);
      if (id === undefined) continue;

      const isDedicated = store.leases.get(id)?.isDedicated === true;
      // The check of a dedicated lease does not depend on the attached key, so once is enough.
      if (isDedicated && checked.has(id)) continue;
      const why = isDedicated ? checkLeaseKeys(caller, id) : checkOwner(id, put[OpAt.key] as string);
      if (why !== null) return why;
      checked.add(id);
    }
    return null;
  };

  return {
    // A new leader checks lease permissions only once it has caught up: a lease that it has not applied would seem to
    // have no keys, so any caller would be allowed.
    isReady: (caller, ops = [], queries = []) => {
      const canJudgeKeys = guard.isReady?.(caller, ops, queries) ?? true;
      if (!canJudgeKeys) return false;
      if (isCurrent()) return true;
      const involvesLease = ops.some(usesLease) || queries.some((query) => query[0] === QueryKind.renewLease);
      return !involvesLease;
    },
    command: (caller, op) =>
      op[0] === OpKind.revoke
        ? checkLeaseKeys(caller, op[RevokeAt.lease])
        : (guard.command(caller, op) ?? checkAttachments(caller, op)),
    query: (caller, query) =>
      query[0] === QueryKind.renewLease
        ? checkLeaseKeys(caller, query[RenewLeaseQueryAt.lease])
        : guard.query(caller, query),
  };
}

/** Returns the writes with the caller as the owner of each lease that they open. No user may name another owner. */
export function withOwners(ops: readonly (WriteOp | null)[], caller: Caller): readonly (WriteOp | null)[] {
  const user = userOf(caller);
  // A node that serves etcd's API sends an etcdGrant for its client, and has already named that client as the owner.
  const mayNameOwner = user === "";
  const needsOwner = (op: WriteOp | null): op is Grant =>
    op?.[0] === OpKind.grant || (op?.[0] === OpKind.etcdGrant && !mayNameOwner);

  if (!ops.some(needsOwner)) return ops;
  return ops.map((op) => (needsOwner(op) ? withOwner(op, user) : op));
}

function withOwner(op: Grant, owner: string): Grant {
  return [op[0], op[GrantAt.lease], op[GrantAt.ttlMs], owner] as Grant;
}

/** Returns the first possible key after this one. */
function successorOf(key: string): string {
  return `${key}\0`;
}

type Grant = Extract<WriteOp, readonly [typeof OpKind.grant | typeof OpKind.etcdGrant, ...unknown[]]>;

/**
 * Returns the caller's user name. A node has all rights, so it gets "", like the operator who uses the nodes' secret.
 */
function userOf({ name, role }: Caller): string {
  return role === "node" ? "" : name;
}
