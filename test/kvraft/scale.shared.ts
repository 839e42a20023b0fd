// The cost of an event depends on what it touches, not on what else the store holds. These tests count steps and bytes.

import { KvStore, QueryKind } from "../../kvraft/index.js";
import { NO_LIMITS } from "../../service/index.js";

export const BY = { rules: 2, limits: { ...NO_LIMITS, historyBytes: 1e9 } };

export const watch = (store: KvStore, prefix: string, from = store.revision + 1) =>
  store.query([QueryKind.changes, prefix, from]);
export const byKey = (a: readonly unknown[], b: readonly unknown[]): number => (String(a[0]) < String(b[0]) ? -1 : 1);
export const sorted = (answer: unknown) =>
  (answer as [number, [number, ...unknown[][]][]])[1].map(([revision, ...rows]) => [revision, ...rows.toSorted(byKey)]);
