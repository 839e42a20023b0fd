// The linearizability checker's rule for clients whose get returns "" for a missing key, as the Clerk's does
// (`missingAsEmpty`). Such a get has found its key either absent or empty. The search needs one value for each read, so
// the steps are rewritten before it starts.
//
// If a history without revisions also writes "" to a key, the rule may check the key's empty gets against its values
// only, not against versions or the results of `cas` and `delete`.

import {
  APPEND,
  DIFFERS,
  isDelete,
  isPure,
  READ,
  READ_VERSION,
  SWAP,
  WRITE,
  type Beginning,
  type Step,
} from "./model.js";
import type { Operation } from "./operations.js";

export const EMPTY_GET_HINT =
  'If get returns "" for a missing key, as the Clerk\'s does, pass { missingAsEmpty: true }, or record null for a missing key.';

export const isEmptyGet = ({ f, output }: Operation): boolean => f === "get" && output === "";

/**
 * Whether a history tells a missing key from an empty one. Only gets count, because the Clerk's `read` returns null.
 */
export function hasNullGet(operations: readonly Operation[]): boolean {
  return operations.some(({ f, outcome, output }) => f === "get" && outcome === "ok" && output === null);
}

/**
 * Returns lists of steps that must each be linearizable. If nothing writes "" to the key, an empty get found it absent.
 * Otherwise the key is checked twice: with absent and empty as one value, and exactly but without the ambiguous gets.
 */
export function resolveEmptyGets(steps: Step[], beginning: Beginning): { steps: Step[]; beginning: Beginning }[] {
  if (!steps.some(({ operation }) => isEmptyGet(operation))) return [{ steps, beginning }];
  if (beginning.value !== "" && steps.every(({ value }) => value !== "")) {
    const resolved = steps.map((step) => (isEmptyGet(step.operation) ? { ...step, expected: null } : step));
    return [{ steps: resolved, beginning }];
  }
  return [
    { steps: steps.flatMap(mergeEmptyWithAbsent), beginning: { ...beginning, value: beginning.value || null } },
    { steps: withoutAmbiguousGets(steps), beginning },
  ];
}

/** A key that is never deleted exists once a write has returned, so a later empty get found it empty. */
function withoutAmbiguousGets(steps: Step[]): Step[] {
  const lastingWrites = steps.some(isDelete) ? [] : steps.filter(({ kind }) => !isPure(kind));
  const existsFrom = lastingWrites.reduce((earliest, { ret }) => Math.min(earliest, ret), Infinity);
  return steps.filter(({ operation, call }) => !isEmptyGet(operation) || call > existsFrom);
}

/** Keeps what a step says about the value, and drops what it says about the version or the key's existence. */
function mergeEmptyWithAbsent(step: Step): Step[] {
  const merged = { ...step, expected: step.expected || null, value: step.value || null };
  switch (step.kind) {
    case READ:
    case READ_VERSION:
      return [{ ...merged, kind: READ }];
    case DIFFERS:
      return merged.expected === null ? [] : [merged];
    case APPEND:
      return merged.value === null ? [] : [merged];
    case SWAP:
      return [merged];
    default:
      return isPure(step.kind) ? [] : [{ ...merged, kind: WRITE }];
  }
}
