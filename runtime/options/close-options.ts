// The options of a `close`. Programs pass `close` as a callback, as in `work().then(kv.close, kv.close)` or
// `process.on("SIGTERM", kv.close)`, so its argument can be anything. Refusing it would leave the object open.

import type { CallOptions } from "../types.js";
import { CALL_OPTIONS } from "./options.js";

/**
 * Returns the argument of a `close` if it has only valid options with the `known` names, and otherwise no options. It
 * takes no part of another object, because a limit that was not meant would make `close` abandon pending calls.
 */
export function closeOptionsOf<Options extends object = CallOptions>(
  argument: Options | undefined,
  known: readonly string[] = CALL_OPTIONS,
): Partial<Options> {
  const options: Record<string, unknown> = {};
  if (typeof argument !== "object") return {};
  for (const name in argument) {
    const value = argument[name];
    if (value === undefined || value === null) continue;
    if (!known.includes(name) || !isValid(name, value)) return {};
    options[name] = value;
  }
  return options as Partial<Options>;
}

function isValid(name: string, value: unknown): boolean {
  if (name === "signal") return typeof (value as Partial<AbortSignal>).addEventListener === "function";
  return typeof value === "number" && value >= 0;
}
