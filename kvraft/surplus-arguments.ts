import { InvalidArgumentError } from "../runtime/index.js";

/** @throws InvalidArgumentError if `call` got more arguments than it takes. An `undefined` does not count. */
export function checkSurplus(call: string, surplus: readonly unknown[]): void {
  const extra = surplus.find((argument) => argument !== undefined);
  if (extra === undefined) return;
  const advice = typeof extra === "function" ? "it takes no callback" : "remove it, or make a separate call";
  throw new InvalidArgumentError(`${call} got an argument too many (of type ${typeof extra}); ${advice}`);
}

/**
 * Whether a call's arguments are those that `Array.prototype.map` and `forEach` pass, as in `keys.map(clerk.get,
 * clerk)`. The index and the array are then not the caller's mistake, and must not be reported as surplus.
 */
export function isArrayCallback(first: unknown, index: unknown, array: unknown): boolean {
  return typeof index === "number" && Array.isArray(array) && array[index] === first;
}
