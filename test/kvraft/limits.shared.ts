import { KvStore, OpKind } from "../../kvraft/index.js";
import type { Value, WriteOp, WriteResult } from "../../kvraft/index.js";
import { NO_LIMITS, type ApplyContext, type StateLimits } from "../../service/index.js";

type Rules = Pick<ApplyContext, "rules" | "limits">;

/** A store whose limits the test sets. */
export class LimitedStore extends KvStore {
  limits: StateLimits;

  constructor(limits: Partial<StateLimits> = {}) {
    super();
    this.limits = { ...NO_LIMITS, ...limits };
  }

  override apply(op: WriteOp, by: Rules = { rules: 1, limits: NO_LIMITS }): WriteResult {
    return super.apply(op, { ...by, limits: this.limits });
  }

  put(key: string, value: Value): WriteResult {
    return this.apply([OpKind.put, key, value]);
  }

  append(key: string, text: string): WriteResult {
    return this.apply([OpKind.append, key, text]);
  }
}
