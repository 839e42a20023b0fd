// Explains wrong arguments of the calls that people wire together by hand in MIT's labs, such as `makeRaft`.
// The check refuses nothing by itself, because a harness may pass a partial stand-in that is enough for its purpose. A
// call with a wrong argument still runs: if it fails, its error names the argument, and otherwise a warning does.

import { InvalidArgumentError } from "../errors.js";
import { warnOutsideRun } from "../warnings.js";

/** A value that a caller has passed, and the verdict on it. */
export interface Argument {
  readonly value: unknown;
  readonly isValid: boolean;
  /** Completes the sentence "it must be ...". */
  readonly expected: string;
}

/** By default, every value but undefined is valid. */
export function argument(value: unknown, expected: string, isValid = value !== undefined): Argument {
  return { value, expected, isValid };
}

export function hasMethod(value: unknown, name: PropertyKey): boolean {
  return typeof (value as Record<PropertyKey, unknown> | undefined)?.[name] === "function";
}

export function runtimeArgument(runtime: { clock?: unknown; random?: unknown } | undefined): Argument {
  const isValid =
    hasMethod(runtime?.clock, "setTimeout") && ["int", "fork"].some((name) => hasMethod(runtime?.random, name));
  return argument(runtime, "what simulate passes to main, or realRuntime()", isValid);
}

/** The list may have holes, and anything at the index `me`, which is never called. */
export function endsArgument(ends: ArrayLike<unknown> | undefined, me?: number): Argument {
  const isUsable = (end: unknown, i: number): boolean =>
    end === undefined || i === Number(me) || hasMethod(end, "call");
  const isValid = typeof ends?.length === "number" && Array.from(ends).every(isUsable);
  return argument(ends, "an array of ends from network.makeEnd", isValid);
}

interface Wiring {
  readonly peers?: readonly unknown[];
  readonly servers?: readonly unknown[];
  readonly me?: number;
  readonly persister?: unknown;
  readonly runtime?: object;
}

/** Returns the arguments that every replica needs. `endsName` is the option that holds its ends. */
export function replicaArguments(options: Wiring | undefined, endsName: "peers" | "servers"): Record<string, Argument> {
  const { [endsName]: ends, me, persister, runtime } = options ?? {};
  return {
    [endsName]: endsArgument(ends, me),
    me: argument(
      me,
      `this server's index in ${endsName}`,
      /^\d+$/.test(String(me)) && Number(me) < Number(ends?.length),
    ),
    persister: argument(persister, "a Persister, such as new Persister()", hasMethod(persister, "load")),
    runtime: runtimeArgument(runtime),
  };
}

const warned = new Set<string>();
/** A call may pass a wrong argument on to another. Only the outer one, which the user wrote, reports it. */
let isReporting = false;

/**
 * Returns the result of `run`, the body of a call. `usage` shows the right call.
 * @throws InvalidArgumentError in place of the TypeError that a wrong argument has caused.
 */
export function withArguments<T>(usage: string, args: Record<string, Argument>, run: () => T): T {
  const wrong = Object.entries(args).find(([, { isValid }]) => !isValid);
  if (wrong === undefined || isReporting) return run();
  const [name, { value, expected }] = wrong;
  const advice = `The call is ${usage}`;
  const message = `${name} ${value === undefined ? "is missing; it " : ""}must be ${expected}. ${advice}`;
  isReporting = true;
  try {
    const result = run();
    if (!warned.has(message)) warnOutsideRun(message);
    warned.add(message);
    return result;
  } catch (error) {
    if ((error as Error | undefined)?.name === "TypeError") throw new InvalidArgumentError(message, name);
    if (!(error instanceof InvalidArgumentError)) throw error;
    throw new InvalidArgumentError(`${error.message.replace(/[^?]$/, "$&.")} ${advice}`, error.field, error.expected);
  } finally {
    isReporting = false;
  }
}
