// Evaluates a transaction's condition on one key, for transactions.ts.

import { chargeBytes } from "../../../runtime/index.js";
import { Field, type Condition, type Value } from "../../commands.js";
import { unknownKind, type Item, type UnknownRevision, type ValueObserver } from "./items.js";
import { fromStored, type StoredValue } from "./stored-value.js";

/** Evaluates a condition against its key's item, which is undefined if the key is absent. */
export function holds(
  condition: Condition,
  item: Item | undefined,
  unknownRevision: UnknownRevision,
  onValueCompared: ValueObserver,
): boolean {
  const [, field, relation, operand] = condition;
  if (field === Field.value) {
    if (item !== undefined && operand !== null) onValueCompared(item, operand as Value);
    const isSame = hasValue(item, operand as Value | null);
    if (relation === "=") return isSame;
    // Values have no order, so "<" and ">" never hold.
    return relation === "!=" && !isSame;
  }

  const found = versionOrRevisionOf(item, field, unknownRevision);
  const wanted = operand as number;
  switch (relation) {
    case "=":
      return found === wanted;
    case "!=":
      return found !== wanted;
    case "<":
      return found < wanted;
    case ">":
      return found > wanted;
    default:
      throw unknownKind("comparison", relation);
  }
}

function isSameValue(stored: StoredValue, other: Value): boolean {
  if (stored.length !== other.length) return false;
  chargeBytes(other.length);
  const one = fromStored(stored);
  if (typeof one === "string" || typeof other === "string") return one === other;
  return Buffer.compare(one, other) === 0;
}

/** Whether a key has this value. Null stands for an absent key. */
function hasValue(item: Item | undefined, value: Value | null): boolean {
  if (item === undefined) return value === null;
  return value !== null && isSameValue(item.value, value);
}

/** Returns a key's version or one of its revisions. They are all 0 for an absent key. */
function versionOrRevisionOf(item: Item | undefined, field: Field, unknownRevision: UnknownRevision): number {
  switch (field) {
    case Field.version:
      return item === undefined ? 0 : item.version;
    case Field.created:
      return item === undefined ? 0 : item.created || unknownRevision;
    case Field.modified:
      return item === undefined ? 0 : item.modified || unknownRevision;
    default:
      throw unknownKind("comparison field", field);
  }
}
