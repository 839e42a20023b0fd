// Converts the values of `putJSON` and `getJSON` to and from JSON.

import { InvalidArgumentError } from "../../runtime/index.js";
import type { Value } from "../commands.js";
import { NotJsonError } from "../errors.js";

/** What to do with an object of each built-in type whose contents JSON drops. */
const LOSSES: Readonly<Record<string, string>> = {
  Promise: "a Promise would become {}, so await it",
  Map: "a Map would become {}, so use Object.fromEntries(map)",
  Set: "a Set would become {}, so use [...set]",
  Error: "an Error would lose its name, message or causes, so copy those into a plain object",
};
/** JSON keeps the contents of these types, even if they have no fields. */
const KEPT_TYPES = /^(Object|String|Number|Boolean|\w*Array)$/;

/** @throws InvalidArgumentError if JSON cannot represent the value, or would drop the contents of an object in it. */
export function toJson(call: string, value: unknown): string {
  try {
    const text = JSON.stringify(value) as string | undefined;
    if (text !== undefined) {
      // A replacer is slow, so it runs in a second pass, and only if something may have lost its contents.
      return mayLoseContents(value, text.includes("{}")) ? JSON.stringify(value, refuseLoss) : text;
    }
  } catch (error) {
    // The error comes from `refuseLoss`, or from `JSON.stringify` itself, as for a cycle or a bigint.
    throw cannotConvert(call, error instanceof Error ? error.message : String(error));
  }

  // `JSON.stringify` has returned undefined, as it does for undefined, a function or a symbol.
  throw cannotConvert(call, value === undefined ? "it is undefined" : `it is a ${typeof value}`);
}

function cannotConvert(call: string, why: string): InvalidArgumentError {
  return new InvalidArgumentError(`${call} cannot convert the value to JSON (${why}); pass plain data`);
}

/** Returns an object's built-in type, such as "Map". Unlike `instanceof`, it works for objects of another realm. */
const typeOf = (value: object): string => Object.prototype.toString.call(value).slice("[object ".length, -1);

/**
 * Whether a value without cycles holds an object that `refuseLoss` must check. Such an object becomes `{}`, so the JSON
 * `hasEmpty`. The exception is an Error: one with a `code` becomes `{"code":...}`, and still loses its message.
 */
function mayLoseContents(value: unknown, hasEmpty: boolean): boolean {
  if (typeof value !== "object" || value === null) return false;
  // Only the replacer sees what a `toJSON` returns, but dates are too common to leave to it.
  if ("toJSON" in value) return hasEmpty && !isDateAsText(value);

  const isArray = Array.isArray(value);
  const fields: readonly unknown[] = isArray ? value : Object.values(value);
  // On Node 20, even an iterator has the constructor `Object`, but it has no fields.
  if (!isArray && (value.constructor !== Object || fields.length === 0)) {
    const type = typeOf(value);
    if (type === "Error" || (hasEmpty && type !== "Object")) return true;
  }
  for (const field of fields) if (mayLoseContents(field, hasEmpty)) return true;
  return false;
}

function isDateAsText(value: { toJSON: unknown }): boolean {
  return typeOf(value) === "Date" && typeof value.toJSON === "function" && typeof value.toJSON() === "string";
}

/** A replacer for `JSON.stringify`. It throws for a built-in object whose contents are in no enumerable fields. */
function refuseLoss(_key: string, value: unknown): unknown {
  if (typeof value !== "object" || value === null) return value;
  const type = typeOf(value);
  if (!hasHiddenContents(value, type)) return value;
  if (Object.hasOwn(LOSSES, type)) throw new TypeError(LOSSES[type]);

  const advice =
    "entries" in value ? ", so use Object.fromEntries(value)" : ", so copy its contents into a plain object";
  throw new TypeError(`an object of type ${type} would become {}${advice}`);
}

function hasHiddenContents(value: object, type: string): boolean {
  if (KEPT_TYPES.test(type)) return false;
  const hasFields = Object.keys(value).length > 0;
  if (type === "Error") {
    // These may also be ordinary fields, and a message may be computed from such fields.
    const isHidden = (name: string): boolean => {
      const field = Object.getOwnPropertyDescriptor(value, name);
      return field?.enumerable === false && field.value !== "" && field.value !== undefined;
    };
    return !hasFields || ["message", "cause", "errors"].some(isHidden);
  }
  if (hasFields && !Object.hasOwn(LOSSES, type)) return false;

  // Only a collection shows whether it is empty.
  const { entries } = value as Partial<Map<unknown, unknown>>;
  return typeof entries !== "function" || entries.call(value).next?.().done !== true;
}

/** @throws NotJsonError, which does not quote the value, because it may be a secret. */
export function fromJson(call: string, key: string | undefined, value: Value): unknown {
  try {
    if (typeof value === "string") return JSON.parse(value);
  } catch (error) {
    if (!(error instanceof SyntaxError)) throw error;
  }
  throw new NotJsonError(call, key);
}
