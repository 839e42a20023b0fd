import { setsTtl } from "../../kvraft/command-table.js";
import { KvStore, type WriteOp } from "../../kvraft/internal.js";
import { withStamp } from "../../kvraft/stamps.js";
import { NO_LIMITS } from "../../service/internal.js";

/** Stamps a write as a leader does, so that its TTL counts by the TTL clock. */
export function stamped(op: WriteOp, clockMs: number, term = 0): WriteOp {
  return setsTtl(op) ? withStamp(op, [term, clockMs, 1.8e12 + clockMs]) : op;
}

/** A store without a history, whose writes are stamped a millisecond apart. */
export function stampedStore(rules = 4) {
  const store = new KvStore(0);
  let clockMs = 0;
  return { store, apply: (op: WriteOp) => store.apply(stamped(op, ++clockMs), { rules, limits: NO_LIMITS }) };
}
