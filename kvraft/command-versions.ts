// The cluster version that each command and query needs.

import { SINCE } from "../service/internal.js";
import {
  ExpireAt,
  GrantAt,
  IncrementAt,
  isRange,
  keepsLease,
  ListQueryAt,
  OpKind,
  PutForAt,
  QueryKind,
  TransactionAt,
} from "./commands.js";
import type { LeaderOp, Query, TransactionOp, WriteOp } from "./commands.js";

/** The longest TTL of cluster version 1: about 24 days. */
const MAX_V1_TTL_MS = 2 ** 31 - 1;

/** Returns the lowest cluster version in which every node accepts this write. */
export function minClusterVersion(op: WriteOp | LeaderOp): number {
  switch (op[0]) {
    case OpKind.expire:
      return op[ExpireAt.ifEmpty] === true ? SINCE.expireIfEmpty : 2;
    case OpKind.checkpoint:
      return 2;
    case OpKind.touch:
      return SINCE.ttlCalls;
    case OpKind.increment:
      return op[IncrementAt.ttlMs] === undefined ? 2 : SINCE.ttlCalls;
    case OpKind.transaction: {
      const steps = [...op[TransactionAt.thenOps], ...op[TransactionAt.otherwiseOps]];
      return Math.max(op[TransactionAt.conditions].some(isRange) ? 2 : 1, ...steps.map(minVersionOfStep));
    }
    case OpKind.grant:
      return op[GrantAt.ttlMs] > MAX_V1_TTL_MS ? 2 : 1;
    case OpKind.putFor:
      return op[PutForAt.ttlMs] > MAX_V1_TTL_MS ? 2 : 1;
    default:
      return op[0] > OpKind.increment ? 2 : minVersionOfStep(op as TransactionOp);
  }
}

function minVersionOfStep(op: TransactionOp): number {
  if (keepsLease(op)) return SINCE.ttlCalls;
  return (op[0] === OpKind.put || op[0] === OpKind.putIf) && op.length > 4 ? 2 : 1;
}

/** Returns the cluster version that a client must confirm before it sends this query, or 0 if it need not ask. */
export function minVersionOfQuery(query: Query): number {
  if (typeof query === "string") return 0;
  return query[0] === QueryKind.list && query[ListQueryAt.flags] !== undefined ? SINCE.listFlags : 0;
}

/** Lets a client hold back the calls that the cluster version does not allow yet. */
export const VERSION_GATE = {
  minRules: minClusterVersion,
  minQueryRules: minVersionOfQuery,
  followsClusterVersion: true,
} as const;
