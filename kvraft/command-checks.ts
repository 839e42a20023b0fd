// Validates the commands and queries that clients send.

import { isCount } from "../runtime/index.js";
import { isCommandFor } from "./command-table.js";
import { ListFlag, QueryKind } from "./commands.js";
import { isLeaseId } from "./etcd-checks.js";

/**
 * Validates a write that a client sends by itself ("alone"), and not as a step of a transaction. The store must be able
 * to apply and snapshot every write that passes.
 */
export function isWriteOp(op: unknown): boolean {
  return isCommandFor("alone", op);
}

const ALL_LIST_FLAGS = ListFlag.reverse | ListFlag.withTtl;

/** Validates a query from a client. stream-protocol.ts validates the queries of watch streams. */
export function isQuery(query: unknown): boolean {
  if (!Array.isArray(query)) return typeof query === "string";

  const [kind, keyOrLease, ...rest] = query as unknown[];
  if (kind === QueryKind.readIndex) return query.length === 1;
  if (kind === QueryKind.renewLease || kind === QueryKind.leaseTtl) return rest.length === 0 && isLeaseId(keyOrLease);

  // All other kinds begin with a key or a prefix.
  if (typeof keyOrLease !== "string") return false;
  switch (kind) {
    case QueryKind.entry:
    case QueryKind.changes: {
      const revision = rest[0];
      return rest.length === 1 && isCount(revision);
    }
    case QueryKind.sizes: {
      const cursor = rest[0];
      return rest.length === 1 && typeof cursor === "string";
    }
    case QueryKind.leases: {
      const cursor = rest[0];
      return rest.length === 1 && (typeof cursor === "string" || isCount(cursor));
    }
    case QueryKind.list: {
      const [from, to, limit, keysOnly, revision, flags] = rest;
      const isSpan = typeof from === "string" && typeof to === "string";
      const endsBeforeFlags = rest.length === 5;
      const endsWithFlags = rest.length === 6 && isCount(flags) && flags <= ALL_LIST_FLAGS;
      const hasValidEnd = endsBeforeFlags || endsWithFlags;
      return hasValidEnd && isSpan && isCount(limit) && typeof keysOnly === "boolean" && isCount(revision);
    }
    default:
      return false;
  }
}
