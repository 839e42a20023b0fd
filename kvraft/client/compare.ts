// `Clerk.compare`, the primitive transaction: its arguments, their encoding, and its result.

import { InvalidArgumentError, isBytes, isCount, mustBe, type Runtime } from "../../runtime/index.js";
import type { Span } from "../../service/internal.js";
import { isWriteOp } from "../command-checks.js";
import { Field, MAX_TRANSACTION_OPS, OpKind } from "../commands.js";
import type { Condition, KeyValue, RangeCondition, Relation, TransactionOp, Value } from "../commands.js";
import { entryOf, type Entry } from "../entry.js";
import { show } from "../errors.js";
import { checkSurplus } from "../surplus-arguments.js";
import { checkArguments, checkKey, Known } from "./arguments.js";
import { checkTransactionBytes } from "./request-size.js";
import { spanToDelete } from "./ranges/bounds.js";
import type { DeleteBounds, KvCallOptions } from "./call-options.js";
import { accepted, requestOptionsOf, onlyKeyOf, submit, type StoreClient } from "./calls.js";
import { newLeaseId } from "./ids.js";
import { copyIfBytes, putOf, type Lifetime } from "./values.js";

/**
 * A condition of `Clerk.compare`, such as `["stock", "version", "=", 3]`. For a key that does not exist, `version`,
 * `created` and `modified` are 0, and `value` is `null`. Values can only be compared with `=` and `!=`.
 */
export type Comparison =
  | readonly [key: string, field: "version" | "created" | "modified", relation: Relation, operand: number]
  | readonly [key: string, field: "value", relation: "=" | "!=", operand: Value | null];

/**
 * An operation of `Clerk.compare`. The result of `put` and `append` is the key's new version, of `delete` the deleted
 * version (0 if the key did not exist), of `deleteRange` the number of deleted keys, and of `get` the entry or `null`.
 */
export type TxnOp =
  | readonly [kind: "put", key: string, value: Value, options?: Lifetime]
  | readonly [kind: "append", key: string, text: string]
  | readonly [kind: "delete", key: string]
  | readonly [kind: "deleteRange", prefix: string, options?: Readonly<DeleteBounds>]
  /** The `get` operations of one call may read 1 MiB in total. */
  | readonly [kind: "get", key: string];

/** The result of `Clerk.compare`. */
export interface TxnResult {
  /** True if all comparisons held and `then` ran; false if `otherwise` ran. */
  readonly ok: boolean;
  /** The revision that the call created, or the one that it read if it changed nothing. */
  readonly revision: number;
  /** One result for each operation that ran, in order; see {@link TxnOp}. */
  readonly results: readonly (number | Entry | null)[];
}

export async function compare(
  client: StoreClient,
  runtime: Runtime,
  comparisons: readonly Comparison[],
  then: readonly TxnOp[],
  otherwise: readonly TxnOp[],
  options: KvCallOptions,
): Promise<TxnResult> {
  const name = "compare";
  const areLists = [comparisons, then, otherwise].every((list) => Array.isArray(list) && list.every(Array.isArray));
  if (!areLists) throw usageError();

  const encode = (step: TxnOp): TransactionOp => operationOf(step, runtime);
  const op = [OpKind.transaction, comparisons.map(conditionOf), then.map(encode), otherwise.map(encode)] as const;
  if (!isWriteOp(op)) throwForInvalidLists(comparisons, then, otherwise);
  checkTransactionBytes(op);
  const [, conditions, thenOps, otherwiseOps] = op;

  const ops = [...thenOps, ...otherwiseOps];
  const requestOptions = requestOptionsOf(name, options, /* key: */ undefined, spanOf(conditions, ops));
  const result = await submit(client, op, requestOptions);

  const [ok, revision, results] = accepted(name, onlyKeyOf(ops), result);
  options.onRevision?.(revision);
  return { ok, revision, results: results.map(resultOf) };
}

function usageError(): InvalidArgumentError {
  return new InvalidArgumentError(
    'compare takes lists like [["key", "version", "=", 1]] and [["put", "key", "value"], ["delete", "key"]]',
  );
}

/** Throws an error that names the element at fault. The search is slow, so it runs only for a call that is invalid. */
function throwForInvalidLists(
  comparisons: readonly Comparison[],
  then: readonly TxnOp[],
  otherwise: readonly TxnOp[],
): never {
  const longest = Math.max(comparisons.length, then.length, otherwise.length);
  if (longest > MAX_TRANSACTION_OPS) {
    throw new InvalidArgumentError(
      `each list of compare may have at most ${MAX_TRANSACTION_OPS} elements; one has ${longest}, so split the call`,
    );
  }

  comparisons.forEach((comparison, i) => checkComparison(comparison, `comparisons[${i}] of compare`));
  then.forEach((step, i) => checkStep(step, `then[${i}] of compare`));
  otherwise.forEach((step, i) => checkStep(step, `otherwise[${i}] of compare`));
  throw usageError();
}

/** `place` names the element in an error message, as in "comparisons[2] of compare". */
function checkComparison([key, field, relation, operand]: Comparison, place: string): void {
  checkKey(key, `key in ${place}`);
  checkChoice(`the field in ${place}`, field, ["version", "created", "modified", "value"]);
  checkChoice(`the relation in ${place}`, relation, field === "value" ? ["=", "!="] : ["=", "!=", "<", ">"]);
  if (field !== "value") {
    if (!isCount(operand)) throw mustBe(`the operand in ${place}`, "a non-negative integer", operand);
  } else if (operand !== null && !isBytes(operand)) {
    checkKey(operand, `value in ${place}`, "a string, a Uint8Array or null");
  }
}

function checkStep([kind, key, value]: TxnOp, place: string): void {
  checkChoice(`the kind of ${place}`, kind, ["put", "append", "delete", "deleteRange", "get"]);
  checkKey(key, `key in ${place}`);
  if (kind === "append") checkKey(value, `text in ${place}`);
  if (kind === "put" && !isBytes(value)) checkKey(value, `value in ${place}`, "a string or a Uint8Array");
}

function checkChoice(what: string, found: string, choices: readonly string[]): void {
  if (!choices.includes(found)) throw mustBe(what, `one of ${choices.map((each) => `"${each}"`).join(", ")}`, found);
}

function conditionOf(comparison: Comparison): Condition {
  checkSurplus("a comparison of compare", comparison.slice(4));
  const [key, field, relation, operand] = comparison;
  if (field === "value") refuseOrdering(key, relation);
  return [key, Field[field], relation, copyIfBytes(operand)];
}

/** The types rule out `<` and `>` on a value, but JavaScript programs can pass them. Servers would find them false. */
function refuseOrdering(key: string, relation: Relation): void {
  if (relation !== "<" && relation !== ">") return;
  checkKey(key);
  throw new InvalidArgumentError(
    `compare cannot test the value of ${show(key)} with "${relation}", only with "=" and "!="; use a ` +
      "transaction, or to keep a number within bounds, increment with atLeast or atMost",
  );
}

/** Encodes an operation for the store. Any elements beyond those of its kind are checked like surplus arguments. */
function operationOf(op: TxnOp, runtime: Runtime): TransactionOp {
  const call = `the ${op[0]} step of compare`;
  switch (op[0]) {
    case "put": {
      const [, key, value, options, ...surplus] = op;
      // A JavaScript program may pass null for no options.
      const lifetime = options ?? undefined;
      checkArguments(call, lifetime, Known.putStep, surplus);
      return putOf(key, value, lifetime, () => newLeaseId(runtime));
    }
    case "append": {
      const [, key, text, ...surplus] = op;
      checkSurplus(call, surplus);
      return [OpKind.append, key, text];
    }
    case "delete": {
      const [, key, ...surplus] = op;
      checkSurplus(call, surplus);
      return [OpKind.delete, key];
    }
    case "deleteRange": {
      const [, prefix, bounds, ...surplus] = op;
      checkArguments(call, bounds, Known.deleteRangeStep, surplus);
      return [OpKind.deleteRange, ...spanToDelete(call, prefix, bounds ?? {}, Known.deleteRangeStep)];
    }
    case "get": {
      const [, key, ...surplus] = op;
      checkSurplus(call, surplus);
      return [OpKind.get, key];
    }
  }
}

/** Returns the keys and prefixes that these conditions and operations touch. */
export function spanOf(conditions: readonly (Condition | RangeCondition)[], ops: readonly TransactionOp[]): Span {
  const keys = conditions.map(([key]) => key);
  const prefixes: string[] = [];
  for (const [kind, key] of ops) {
    if (kind === OpKind.deleteRange) {
      prefixes.push(key);
    } else {
      keys.push(key);
    }
  }
  return { keys, prefixes };
}

function resultOf(result: number | KeyValue | null): number | Entry | null {
  return typeof result === "number" ? result : entryOf(result);
}
