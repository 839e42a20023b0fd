// The warnings of `kvraft status` and the dashboard about nodes that have too little memory for their store.
// findings.ts adds them to the other findings.

import type { NodeStatus } from "../protocol/status.js";
import { isTooSmall, type MemoryKind, type StoreStatus } from "../protocol/store-status.js";
import { percent } from "./figures.js";

export const MORE_OF: Readonly<Record<MemoryKind, string>> = {
  heap: "a larger heap (--max-old-space-size in NODE_OPTIONS)",
  memory: "more memory (and a higher maxMemoryBytes, if that is set)",
};

interface Warning {
  readonly severity: "warning";
  readonly text: string;
  readonly advice: string;
  readonly node?: number;
}

export function smallNodeWarnings({ id, groups }: NodeStatus): Warning[] {
  return Object.entries(groups).flatMap(([name, { store }]): Warning[] => {
    if (store?.ownMemory === undefined || !isTooSmall(store)) return [];
    const { fullness, kind } = store.ownMemory;
    const text = `node ${id} is too small for group ${name}: the store takes ${percent(fullness)} of what its ${kind} holds safely`;
    return [{ severity: "warning", text, advice: `restart it with ${MORE_OF[kind]}, or delete keys`, node: id }];
  });
}

export function oldLimitWarnings(name: string, { keepsOldLimit }: StoreStatus): Warning[] {
  if (keepsOldLimit !== true) return [];
  const text = `group ${name}: the store was too large for a majority of the voters at its upgrade, so only the leader's memory limits it`;
  return [{ severity: "warning", text, advice: "give the smaller nodes more memory, or delete keys" }];
}
