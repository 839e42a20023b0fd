// Derives a key's value and version from the result of one call. With that, a Clerk can answer a read that follows its
// own write without sending the read (read-forwarding.ts).

import { getOrMake, KeyMap } from "../../../runtime/index.js";
import { stepsIn as operationsIn } from "../../command-table.js";
import { KeyValueAt, OpAt, OpKind, PutAt } from "../../commands.js";
import type { ResultOf, TimedKeyValue, TransactionOp, Value, WriteOp } from "../../commands.js";

/** A write of a single key. On the wire it is a tuple: its kind, its key, and further arguments. */
export type KeyWrite = Extract<WriteOp, { readonly 1: string }>;

/** The command of a `compare`, or of a transaction's commit. */
type Commit = Extract<WriteOp, { readonly 0: typeof OpKind.transaction }>;
export type Write = KeyWrite | Commit;

/**
 * Caches the operations of each pending commit by their keys. Otherwise a large commit would be scanned once for each
 * of its keys.
 */
const operationsByKey = new WeakMap<Commit, KeyMap<TransactionOp[]>>();

/** Returns the parts of a write that concern one of its keys: the write itself, or some operations of a commit. */
export function partsOn(key: string, op: Write): readonly (KeyWrite | TransactionOp)[] {
  if (op[0] !== OpKind.transaction) return [op];
  let byKey = operationsByKey.get(op);
  if (byKey === undefined) {
    byKey = new KeyMap();
    operationsByKey.set(op, byKey);
    for (const operation of operationsIn(op)) getOrMake(byKey, operation[OpAt.key], () => []).push(operation);
  }
  return byKey.get(key) ?? [];
}

/**
 * Returns the revision in a write's result. The result is a tuple that begins with the revision, or the revision
 * itself. A delete or a touch negates it to say that the key was absent.
 */
export const revisionIn = (result: ResultOf<KeyWrite>): number =>
  typeof result === "number" ? Math.abs(result) : result[0];

/** A key at one revision. A missing field is unknown, and the value null means that the key does not exist. */
export interface KeyState {
  readonly revision: number;
  readonly value?: Value | null;
  readonly version?: number;
}

export function stateOfRow(revision: number, row: TimedKeyValue | null): KeyState {
  // A key that does not exist has no row. Its value is null, and its version 0.
  const value = row && row[KeyValueAt.value];
  const version = row?.[KeyValueAt.version] ?? 0;
  return { revision, value, version };
}

/** Returns the state at the higher revision. At the same revision, it returns `second`. */
export function newerOf(first: KeyState, second: KeyState | undefined): KeyState {
  return second === undefined || first.revision > second.revision ? first : second;
}

/**
 * Whether a write and its result tell the key's new value. An append does not, for example, because the new value
 * depends on what other clients have written.
 */
export function revealsValue(op: Write): boolean {
  const [kind] = op;
  return kind === OpKind.put || kind === OpKind.putFor || kind === OpKind.increment || kind === OpKind.delete;
}

/** Returns what a successful write reveals about its key. It never reveals the version of an existing key. */
export function stateAfter(op: Write, result: ResultOf<Write>): KeyState {
  if (op[0] === OpKind.transaction) {
    const [, committedAt] = result as ResultOf<Commit>;
    return { revision: committedAt };
  }

  const revision = revisionIn(result as ResultOf<KeyWrite>);
  if (op[0] === OpKind.put || op[0] === OpKind.putFor) return { revision, value: op[PutAt.value] };
  if (op[0] === OpKind.delete) return stateOfRow(revision, null);
  if (op[0] !== OpKind.increment) return { revision };
  const [, sum] = result as ResultOf<typeof op>;
  return { revision, value: String(sum) };
}
