// The check of every options object in the public API, so that no argument is dropped silently.
//
// A name is refused if ignoring it would lose what it asks for: a misspelling of one of the call's options, another
// library's name for such an option, or an option that the call cannot ignore safely. Any other unknown name only
// causes a warning, because a program may pass one object to several calls. For example, for `put`:
//
//   { ttlMS: 5 }      throws: did you mean ttlMs?
//   { ttl: 5 }        throws: use ttlMs, which is a duration in milliseconds
//   { NX: true }      throws: for a conditional write, use putIf or a transaction
//   { color: "red" }  warns once
//
// option-hints.ts judges a name, by the tables of option-names.ts. In all functions, `call` is the name of the call,
// `known` lists its options, and `name` is what the user wrote.

import { unknownField } from "./checks.js";
import { getOrMake } from "../collections/maps.js";
import { InvalidArgumentError } from "../errors.js";
import { adviceFor, hintFor, listOptions } from "./option-hints.js";
import { ADDED_OPTIONS, SIMULATED_PROCESS_MEMBERS } from "./option-names.js";
import { emitWarning } from "../warnings.js";

/** The names in `CallOptions`. */
export const CALL_OPTIONS: readonly string[] = ["signal", "timeoutMs"];

/** Bounds the memory and the output if a program passes objects with ever new keys. */
const MAX_WARNINGS = 100;
/** The names that each call has warned of. */
const warned = new Map<string, Set<string>>();
let warningCount = 0;

/**
 * Checks the names in the options of `call`, which takes those in `known`. It does not check their values. Absent
 * options and options whose value is undefined always pass. A valid object costs one pass over its keys and no
 * allocation.
 *
 * @throws InvalidArgumentError if `options` is not an object of options, or if it has a misspelling or another
 * library's name of an option in `known`, or an option that the call cannot ignore safely. Any other unknown name
 * causes one process warning per call and name.
 */
export function checkOptions(call: string, options: unknown, known: readonly string[]): void {
  if (options === undefined) return;
  if (typeof options !== "object" || options === null || options.constructor !== Object) {
    checkIsOptions(call, options, known);
  }
  for (const name in options as object) {
    if (!known.includes(name) && (options as Record<string, unknown>)[name] !== undefined) {
      if (!isFromSimulatedProcess(options as object, name)) reportUnknown(call, name, known);
    }
  }
}

/** Whether `name` is in the options only because a simulated program has written `{ ...process }` there. */
function isFromSimulatedProcess(options: object, name: string): boolean {
  // No call has the option `serve`, so it marks such an object.
  return "serve" in options && SIMULATED_PROCESS_MEMBERS.includes(name);
}

/**
 * The strict form of `checkOptions`: it refuses every unknown name. It is for settings, which configure a node or a
 * store rather than one call. A function that checks its settings in several parts runs this first, so that the error
 * can suggest a name from any part.
 */
export function checkSettingNames(call: string, options: unknown, known: readonly string[]): void {
  if (options === undefined) return;
  checkIsOptions(call, options, known);
  for (const name of Object.keys(options as object)) if (!known.includes(name)) throw unknownField(name, name, known);
}

/** Refuses a number, a function or the like in place of options. It is for calls that validate the names themselves. */
export function checkIsOptions(call: string, options: unknown, known?: readonly string[]): void {
  const found = describeNonOptions(options);
  if (found === undefined) return;

  const field = `the options of ${call}`;
  throw new InvalidArgumentError(
    `${field} must be an object, not ${found}${hintForNonOptions(call, options, known)}`,
    field,
  );
}

/** Returns the end of the message of `checkIsOptions`: what the caller may have meant by `options`. */
function hintForNonOptions(call: string, options: unknown, known: readonly string[] | undefined): string {
  if (known === undefined) return "";

  // Some APIs, such as that of MIT's Raft labs of 2025, take the expected version as the third argument of a put. A
  // caller who followed a hint to pass that number as a TTL would make the write unconditional.
  const isPutWithTtl = (call === "put" || call === "putJSON") && known.includes("ttlMs");
  if (isPutWithTtl && typeof options === "number") {
    return "; if that is the key's expected version, use putIf. If it is a duration, pass { ttlMs } or { timeoutMs }";
  }

  const meant = optionsThatTake(call, options).filter((name) => known.includes(name));
  if (meant.length === 0) return `; ${listOptions(known)}`;
  const objects = meant.map((name) => `{ ${name} }`);
  return `; did you mean ${objects.join(" or ")}?`;
}

/** Returns the options of which `value` may be the bare value. */
function optionsThatTake(call: string, value: unknown): string[] {
  if (isSignal(value)) return ["signal"];
  if (typeof value !== "number") return [];
  return call === "watch" ? ["from"] : ["ttlMs", "limit", "timeoutMs"];
}

/** Describes a value that cannot be options, or returns undefined. It shows no string, which may be a secret. */
function describeNonOptions(value: unknown): string | undefined {
  if (value === null || typeof value === "number" || typeof value === "boolean") return String(value);
  if (typeof value !== "object") return `a ${typeof value}`;
  if (Array.isArray(value)) return "an array";
  if (ArrayBuffer.isView(value)) return "a byte array";
  if (isSignal(value)) return "an AbortSignal";

  const tag = Object.prototype.toString.call(value);
  const type = ["Promise", "Map", "Set", "Date"].find((each) => tag === `[object ${each}]`);
  return type === undefined ? undefined : `a ${type}`;
}

function isSignal(value: unknown): boolean {
  return typeof value === "object" && value !== null && "aborted" in value && "addEventListener" in value;
}

/** Throws for an unknown name that the call must not ignore, and otherwise warns once. */
function reportUnknown(call: string, name: string, known: readonly string[]): void {
  if (warned.get(call)?.has(name)) return;

  const hint = hintFor(call, name, known);
  if (mustRefuse(call, name, known)) throw new InvalidArgumentError(`${call} has no option ${name}; ${hint}`, name);

  if (warningCount === MAX_WARNINGS) return;
  getOrMake(warned, call, () => new Set()).add(name);
  warningCount++;

  const advice = adviceFor(call, name) ?? hint ?? listOptions(known);
  const ending = warningCount === MAX_WARNINGS ? ". Further unknown options are not reported" : "";
  emitWarning(`${call} ignores the unknown option ${name}; ${advice}${ending}`);
}

/**
 * A name is refused if there is a hint for it. Options that were added after 0.7.0 do not count here, so that a new
 * option never breaks an older program.
 */
function mustRefuse(call: string, name: string, known: readonly string[]): boolean {
  const olderOptions = known.filter((option) => !ADDED_OPTIONS[call]?.includes(option));
  return hintFor(call, name, olderOptions) !== undefined;
}
