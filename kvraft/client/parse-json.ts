// Parses JSON that the caller has already read, as `getJSON` does for a key.

import { InvalidArgumentError, isBytes } from "../../runtime/index.js";
import type { Value } from "../commands.js";
import type { Entry } from "../entry.js";
import { NotJsonError } from "../errors.js";
import { fromJson } from "./json.js";

const EMPTY_ADVICE =
  "it is empty, as after a list with keysOnly or a get of an absent key. Leave out keysOnly, or read the key with getJSON()";

/**
 * Parses the JSON in an entry of `list`, `scan` or `watch`, or in a value of `follow`. Like `getJSON`, it does not
 * check that the result is a `T`.
 * @throws NotJsonError if the value is bytes or is not JSON. An entry that was listed with `keysOnly` has no JSON.
 *
 * @example
 * ```ts
 * for await (const entry of clerk.scan("users/")) console.log(parseJSON<{ name: string }>(entry).name);
 * ```
 */
// eslint-disable-next-line typescript/no-unnecessary-type-parameters -- the caller names the type, as for getJSON
export function parseJSON<T = unknown>(source: Pick<Entry, "key" | "value"> | Value): T;
/** Returns null if the entry or value is absent. */
// eslint-disable-next-line typescript/no-unnecessary-type-parameters -- the caller names the type, as for getJSON
export function parseJSON<T = unknown>(source: Pick<Entry, "key" | "value"> | Value | null | undefined): T | null;
/**
 * This overload differs from the previous one only in that its result has no `| null`. It is for passing `parseJSON`
 * as a callback, for which TypeScript picks the last overload. It gives
 * `entries.map(parseJSON<User>)` the type `User[]`.
 *
 * At run time, an absent entry still gives null. If the entry may be absent, add `| null` to `T`.
 *
 * @example
 * ```ts
 * const user = await clerk.entry("users/1").then(parseJSON<{ name: string } | null>);
 * console.log(user?.name);
 * ```
 */
// eslint-disable-next-line typescript/no-unnecessary-type-parameters -- the caller names the type, as for getJSON
export function parseJSON<T = unknown>(source: Pick<Entry, "key" | "value"> | Value | null | undefined): T;
export function parseJSON(source: Pick<Entry, "key" | "value"> | Value | null | undefined): unknown {
  if (source === null || source === undefined) return null;
  if (isValue(source)) return parse(undefined, source);
  if (isValue(source.value)) return parse(source.key, source.value);
  throw new InvalidArgumentError(
    "parseJSON takes an entry or its value; await a promise first, or pass a change's `entry`",
  );
}

function parse(key: string | undefined, value: Value): unknown {
  if (value === "") throw new NotJsonError("parseJSON", key, EMPTY_ADVICE);
  return fromJson("parseJSON", key, value);
}

function isValue(value: unknown): value is Value {
  return typeof value === "string" || isBytes(value);
}
