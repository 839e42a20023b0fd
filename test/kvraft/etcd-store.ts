import { isWriteOp } from "../../kvraft/command-checks.js";
import { isFailed, KvStore, OpKind } from "../../kvraft/internal.js";
import { etcdRowOf, readTxn, type LocalRangeResult, type RangeResult } from "../../kvraft/internal.js";
import { StepKind, type EtcdStep, type RangeStep, type WriteOp } from "../../kvraft/internal.js";
import { NO_LIMITS } from "../../service/internal.js";

export const put = (key: string, value = "v", lease: number | bigint = 0, flags = 0): EtcdStep => [
  StepKind.put,
  key,
  value,
  lease,
  flags,
];
export const remove = (key: string, end = "", prevKv = false): EtcdStep => [StepKind.delete, key, end, prevKv];
export const range = (
  key: string,
  end = "",
  { limit = 0, at = 0, order = 0, target = 0, flags = 0 } = {},
): RangeStep => [...([StepKind.range, key, end, limit, at, order, target, flags] as const), ...([0, 0, 0, 0] as const)];

// eslint-disable-next-line typescript/no-explicit-any -- each test knows the shape of its results
type Result = any;

export class Store extends KvStore {
  limits = { ...NO_LIMITS, historyBytes: 64 << 20 };

  run(op: WriteOp): Result {
    if (!isWriteOp(op)) throw new Error("the check before the log refuses this command");
    return this.apply(op, { rules: 2, limits: this.limits });
  }

  txn(...steps: EtcdStep[]): Result {
    return this.run([OpKind.etcdTxn, [], steps, []]);
  }

  /** Reads a range, and calls `between` after each slice. */
  read(step: RangeStep, between = () => {}): Result {
    const slices = readTxn(this.view, [[], [step], []]);
    for (let next = slices.next(); ; next = slices.next()) {
      if (next.done) return isFailed(next.value) ? next.value : withRows(next.value[2][0] as RangeResult);
      between();
    }
  }

  copy(): Store {
    const copy = new Store();
    void copy.restore(Array.from(this.snapshot(), (chunk) => new Uint8Array(chunk)));
    return copy;
  }
}

export function filled(count: number, value = "v"): Store {
  const store = new Store();
  const context = { rules: 2, limits: NO_LIMITS };
  for (let i = 0; i < count; i++) store.apply([OpKind.put, `k${String(i).padStart(6, "0")}`, value], context);
  return store;
}

/** Converts the items that a large read has found to rows. */
function withRows([revision, rows, more, count, found]: LocalRangeResult): RangeResult {
  return [revision, found?.items.map((item) => etcdRowOf(item, found.keysOnly)) ?? rows, more, count];
}
