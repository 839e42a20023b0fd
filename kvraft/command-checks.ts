// Validates the commands and queries that clients send.

import { isCount } from "../runtime/index.js";
import { isCommandFor } from "./command-table.js";
import { ListFlag, QueryKind } from "./commands.js";
import { isLeaseId } from "./etcd-checks.js";

/** Validates a write from a client. The store must be able to apply and snapshot every write that passes. */
export function isWriteOp(op: unknown): boolean {
  return isCommandFor("alone", op);
}

export function isQuery(query: unknown): boolean {
  if (!Array.isArray(query)) return typeof query === "string";
  const [kind, key, ...rest] = query as unknown[];
  if (kind === QueryKind.readIndex) return query.length === 1;
  if (kind === QueryKind.renewLease || kind === QueryKind.leaseTtl) return rest.length === 0 && isLeaseId(key);
  if (typeof key !== "string") return false;
  switch (kind) {
    case QueryKind.entry:
    case QueryKind.changes:
      return rest.length === 1 && isCount(rest[0]);
    case QueryKind.sizes:
    case QueryKind.leases:
      return rest.length === 1 && (typeof rest[0] === "string" || (kind === QueryKind.leases && isCount(rest[0])));
    case QueryKind.list: {
      const [from, to, limit, keysOnly, at, flags] = rest;
      const isSpan = typeof from === "string" && typeof to === "string";
      const hasFlags = rest.length === 6 && isCount(flags) && flags <= (ListFlag.reverse | ListFlag.withTtl);
      return (
        (rest.length === 5 || hasFlags) && isSpan && isCount(limit) && typeof keysOnly === "boolean" && isCount(at)
      );
    }
    default:
      return false;
  }
}
