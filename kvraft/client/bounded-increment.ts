// The options `atLeast` and `atMost` of `Clerk.increment` and `incrementOnCommit`. The store's command `increment` has
// no bounds, so `Clerk.increment` sends a bounded one as a transaction of one step.

import { InvalidArgumentError, mustBe } from "../../runtime/index.js";
import { INCREMENT_STEP, isIncrementRefusal, OpKind, type IncrementStep, type SimpleOp } from "../commands.js";
import { checkKey } from "./arguments.js";
import type { IncrementBounds, IncrementOptions } from "./call-options.js";
import { accepted, requestOptionsOf, submit, type StoreClient } from "./calls.js";
import { errorOfIncrement } from "./transactions/write-buffer.js";

/** The bounds as a command holds them. Null means no bound. */
type EncodedBounds = readonly [atLeast: number | null, atMost: number | null];

/** @throws InvalidArgumentError */
export function encodeBounds(call: string, { atLeast = -Infinity, atMost = Infinity }: IncrementBounds): EncodedBounds {
  const bounds = [boundOf("atLeast", atLeast, -Infinity), boundOf("atMost", atMost, Infinity)] as const;
  if (atLeast > atMost) {
    throw new InvalidArgumentError(`${call}: atLeast (${atLeast}) is above atMost (${atMost}); swap them`);
  }
  return bounds;
}

/** Encodes a bound as an integer, or as null if it equals `none`, the infinity that means no bound. */
function boundOf(name: string, bound: number, none: number): number | null {
  if (bound === none) return null;
  if (Number.isSafeInteger(bound)) return bound;
  throw mustBe(name, "a safe integer", bound);
}

/** Adds `by` to a key within the bounds in `options`, and returns the sum. `lifetime` comes from `lifetimeOf`. */
export async function incrementWithinBounds(
  client: StoreClient,
  key: string,
  by: number,
  lifetime: readonly [lease?: number, ttlMs?: number],
  options: IncrementOptions,
): Promise<number> {
  const name = "increment";
  checkKey(key);
  const steps: readonly IncrementStep[] = [[INCREMENT_STEP, key, by, ...encodeBounds(name, options), ...lifetime]];

  // The store accepts increments in a transaction, but the public type of its command omits them. Hence the cast.
  const command = [OpKind.transaction, [], steps as readonly unknown[] as readonly SimpleOp[], []] as const;
  const span = { keys: [key], prefixes: [] };
  const result = await submit(client, command, requestOptionsOf(name, options, /* key: */ undefined, span));
  if (isIncrementRefusal(result)) throw errorOfIncrement(steps, result, name);

  const [, revision, [sum]] = accepted(name, key, result);
  options.onRevision?.(revision);
  return sum as number;
}
