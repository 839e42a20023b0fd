// Converts the options `from`, `after` and `before` to a range of keys, for every call that reads or deletes a range.
//
// Bounds are whole keys, and follow the direction of the call: it begins at `from` or behind `after`, and ends ahead of
// `before`. Among the keys 1 to 5, `{ from: "2", before: "4" }` selects 2 and 3. With `reverse`, `{ from: "4", before:
// "2" }` selects 4 and 3.
//
// The result is a `Span`: `[prefix, lower, upper]`. It is always ascending, includes `lower` and excludes `upper`. An
// empty string means that it has no bound on that side.
//
// A program may pass any object of its own as the options, such as a query builder with methods `from()` and `after()`.
// Such members are not meant as bounds, so some checks below let them pass.

import { checkOptions, InvalidArgumentError, mustBe, type Runtime } from "../../../runtime/index.js";
import type { Span } from "../../commands.js";
import { show } from "../../errors.js";
import { toByteString } from "../../keys.js";
import { BOUNDS, checkKey, Known } from "../arguments.js";
import type { DeleteBounds, ListOptions, RangeOptions } from "../call-options.js";
import { warnOnce } from "../warn-once.js";

/** The bounds of a read, as in `RangeOptions`. One that is undefined is no bound. */
export interface ReadBounds {
  readonly from?: string | undefined;
  readonly after?: string | undefined;
  readonly before?: string | undefined;
}

/**
 * Lets each option of a list or scan be `undefined` under `exactOptionalPropertyTypes`. It changes only the type of
 * `options`. Never use it for a delete, which removes more keys if a bound is missing.
 *
 * @example
 * ```ts
 * const pageAfter = (cursor?: string) => clerk.list("users/", listOptions({ limit: 20, after: cursor }));
 * ```
 */
export function listOptions(
  // This type is `ListOptions` with `| undefined` added to each option. `ListOptions` itself cannot allow undefined,
  // because programs that pass it on to their own functions would no longer compile.
  options: { [Name in keyof Omit<ListOptions, keyof ReadBounds>]?: ListOptions[Name] | undefined } & ReadBounds,
): ListOptions {
  checkOptions("listOptions", options, Known.list);
  return options as ListOptions;
}

/** Returns the smallest string that is greater than `key`. */
export function keyAfter(key: string): string {
  return `${key}\0`;
}

const precedes = (a: string, b: string): boolean => toByteString(a) < toByteString(b);

/** Returns the bounds of a list or scan. A `from` that is not a string is ignored. */
export function boundsOfRead({ from, after, before }: RangeOptions): ReadBounds {
  return { from: typeof from === "string" ? from : undefined, after, before };
}

/**
 * A null bound is ignored, because a missing cursor is often null. Of `from` and `after`, the narrower counts.
 * @throws InvalidArgumentError
 */
export function spanOfBounds(prefix: string, bounds: ReadBounds, isReverse = false): Span {
  // For `from` and `before`, "" stands for a missing bound. `after` needs undefined for that, because `after: ""` is a
  // real bound in an ascending call: it excludes the empty key.
  const from = bounds.from ?? "";
  const after = bounds.after ?? undefined;
  const before = bounds.before ?? "";
  for (const text of [prefix, from, after ?? "", before]) checkKey(text);

  if (!isReverse) return [prefix, lowerBoundOf(from, after), before];

  // A reverse call begins at the span's upper end, and stops just above `before`.
  const lower = before === "" ? "" : keyAfter(before);
  return [prefix, lower, upperBoundOf(from, after ?? "")];
}

/** Returns the inclusive lower bound at which an ascending call begins. */
function lowerBoundOf(from: string, after: string | undefined): string {
  if (after === undefined) return from;
  return precedes(after, from) ? from : keyAfter(after);
}

/** Returns the exclusive upper bound at which a reverse call begins. Here an empty string is always no bound. */
function upperBoundOf(from: string, after: string): string {
  if (from === "") return after;
  const isFromNarrower = after === "" || precedes(from, after);
  return isFromNarrower ? keyAfter(from) : after;
}

/** Deletes are strict, because a bound that is lost by accident would widen them. @throws InvalidArgumentError */
export function spanToDelete(runtime: Runtime, call: string, prefix: string, given: DeleteBounds): Span {
  // An inherited method `after`, as in a query builder, is no bound. Only `after` has this exception: a `from` or a
  // `before` that is a method is rejected, like any other bound that is not a key.
  const hasMethod = typeof given.after === "function" && !Object.hasOwn(given, "after");
  const bounds: ReadBounds = { from: given.from, after: hasMethod ? undefined : given.after, before: given.before };

  for (const name of BOUNDS) if (bounds[name] === null) throw mustBe(`the option ${name} of ${call}`, "a key", null);
  if (bounds.after === "") {
    throw new InvalidArgumentError(
      `${call} takes no empty after; to delete from the first key on, leave it out`,
      "after",
    );
  }
  if (bounds.from !== undefined && bounds.after !== undefined) {
    throw new InvalidArgumentError(
      `${call} takes either from, which deletes its key too, or after, which keeps it; pass one`,
      "after",
    );
  }

  const span = spanOfBounds(prefix, bounds);
  warnOfBounds(runtime, call, prefix, bounds);
  return span;
}

/**
 * Warns of bounds that a caller rarely means. A bound that lacks the prefix sorts before or after all keys with that
 * prefix.
 */
export function warnOfBounds(
  runtime: Runtime,
  call: string,
  prefix: string,
  bounds: ReadBounds & Pick<RangeOptions, "reverse">,
): void {
  // A JavaScript caller may pass anything. The call itself rejects such a prefix, so it needs no warning.
  if (typeof prefix !== "string") return;

  if (bounds.reverse === true) warnIfAscending(runtime, call, bounds);

  // Warn of a `from` that `boundsOfRead` ignores, such as a number. A method of that name was never meant as a bound.
  const { from } = bounds;
  const type = typeof from;
  const isMissing = from === undefined || from === null;
  if (!isMissing && type !== "string" && type !== "function") {
    warnOnce(
      runtime,
      `the from of ${call}`,
      `${call} ignores a from of the type ${type}; pass a whole key, as a string`,
    );
  }

  for (const name of BOUNDS) {
    const bound = bounds[name];
    if (typeof bound !== "string" || bound === "" || bound.startsWith(prefix)) continue;
    const problem = `${name} ${show(bound)} lacks the prefix ${show(prefix)}, so it selects all keys or none`;
    warnOnce(runtime, `a bound of ${call}`, `${call}: ${problem}; pass a whole key, such as ${show(prefix + bound)}`);
  }
}

/** Adding `reverse` to a range without swapping its bounds selects nothing, whatever the store holds. */
function warnIfAscending(runtime: Runtime, call: string, bounds: ReadBounds): void {
  const { before } = bounds;
  if (typeof before !== "string") return;
  for (const name of ["from", "after"] as const) {
    const start = bounds[name];
    if (typeof start !== "string" || start === "" || !precedes(start, before)) continue;
    const problem = `${name} ${show(start)} is less than before ${show(before)}, so the range is empty`;
    const advice = "a reverse range begins at its greatest key, so swap the two keys";
    warnOnce(runtime, `the direction of ${call}`, `${call} with reverse: ${problem}; ${advice}`);
  }
}
