import { KvStore, OpKind, type WriteOp, StepKind } from "../../kvraft/internal.js";
import { NO_LIMITS } from "../../service/internal.js";

export const contextOf = (rules: number) => ({ rules, limits: { ...NO_LIMITS, historyBytes: 1e9 } });
export const chunksOf = (chunks: Iterable<Uint8Array>): Uint8Array[] =>
  Array.from(chunks, (chunk) => new Uint8Array(chunk));
export const etcdPut = (key: string, lease: number | bigint = 0): WriteOp => [
  OpKind.etcdTxn,
  [],
  [[StepKind.put, key, "etcd", lease, 0]],
  [],
];

export function restored(chunks: Iterable<Uint8Array>): KvStore {
  const store = new KvStore();
  void store.restore(chunksOf(chunks));
  return store;
}
