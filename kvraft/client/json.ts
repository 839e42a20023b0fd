// Converts the values of `putJSON` and `getJSON` to and from JSON.

import { InvalidArgumentError, type Runtime } from "../../runtime/index.js";
import type { Value } from "../commands.js";
import { NotJsonError } from "../errors.js";
import { warnOnce } from "./warn-once.js";

/**
 * Converts a value to JSON, and guards against objects whose contents JSON would silently drop. A Promise, Map or Set
 * is refused. Others, such as an Error, only cause a warning, because existing programs may rely on storing them.
 * @throws InvalidArgumentError if JSON cannot represent the value.
 */
export function toJson(call: string, value: unknown, runtime: Pick<Runtime, "warn">): string {
  const checkPart = (_key: string, part: unknown): unknown => {
    refuseOpaque(part);
    const warning = describeLoss(part);
    if (warning !== undefined) warnOnce(runtime, /* topic: */ warning, `${call} ${warning}`);
    return part;
  };

  try {
    const text = JSON.stringify(value) as string | undefined;
    if (text !== undefined) {
      // A replacer is slow, so it runs in a second pass, and only if something may have lost its contents.
      const mayHaveLostContents = text.includes("{}") || hasError(value);
      return mayHaveLostContents ? JSON.stringify(value, checkPart) : text;
    }
  } catch (error) {
    // The error comes from `refuseOpaque`, or from `JSON.stringify` itself, as for a cycle or a bigint.
    throw cannotConvert(call, error instanceof Error ? error.message : String(error));
  }

  // `JSON.stringify` has returned undefined, as it does for undefined, a function or a symbol.
  throw cannotConvert(call, value === undefined ? "it is undefined" : `it is a ${typeof value}`);
}

function cannotConvert(call: string, why: string): InvalidArgumentError {
  return new InvalidArgumentError(`${call} cannot convert the value to JSON (${why}); pass plain data`);
}

/**
 * Whether a value or one of its fields is an Error. Searching the JSON for `{}` does not find every Error: one with a
 * `code` becomes `{"code":...}`, and still loses its message.
 */
function hasError(value: unknown): boolean {
  if (typeof value !== "object" || value === null || Array.isArray(value)) return false;
  return value instanceof Error || Object.values(value).some((field) => field instanceof Error);
}

/** Describes what `JSON.stringify` loses of a built-in object that keeps its contents in no enumerable fields. */
function describeLoss(value: unknown): string | undefined {
  if (typeof value !== "object" || value === null) return undefined;
  if (value instanceof Error) {
    return "stores an Error without its name, message and stack; copy those into a plain object";
  }
  const type = Object.prototype.toString.call(value).slice("[object ".length, -1);
  const isPlainData = ["Object", "Array", "String", "Number", "Boolean"].includes(type);
  if (isPlainData) return undefined;
  const hasEnumerableFields = Object.keys(value).length > 0;
  if (hasEnumerableFields) return undefined;

  const advice = "entries" in value ? "use Object.fromEntries(value)" : "convert it to plain data";
  return `stores an object of type ${type} as {}; ${advice}`;
}

/** Refuses the objects that `JSON.stringify` would turn into `{}`, and that kvraft has never accepted. */
function refuseOpaque(value: unknown): void {
  if (value instanceof Promise) throw new TypeError("a Promise would become {}, so await it");
  if (value instanceof Map) throw new TypeError("a Map would become {}, so use Object.fromEntries(map)");
  if (value instanceof Set) throw new TypeError("a Set would become {}, so use [...set]");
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
