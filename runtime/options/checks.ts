// Composable validators for settings and other untrusted values, with "did you mean" hints. settings.ts builds tables
// of them. For example:
//
//   const check = integer(1);
//   check(0, "limit"); // throws "limit must be an integer, 1 or more, not 0"

import { InvalidArgumentError } from "../errors.js";

/** Validates an untrusted value and returns it. `field` names it in the error. @throws InvalidArgumentError */
export interface Check<T> {
  (value: unknown, field: string): T;
  /** Parses a command-line or environment string, without validating it. If absent, the string itself is the value. */
  readonly fromText?: (text: string) => unknown;
  /** The accepted values, if the check is an enumeration. */
  readonly words?: readonly string[];
  /** The checks of the fields, if the value is an object. */
  readonly fields?: Checks;
}

export type Checks = Readonly<Record<string, Check<unknown>>>;
/** @inline */
export type Checked<C extends Checks> = { -readonly [N in keyof C]: ReturnType<C[N]> };

/** Parses and validates a command-line or environment string. @throws InvalidArgumentError */
export function readText<T>(check: Check<T>, given: string, field: string): T {
  return check(check.fromText ? check.fromText(given) : given, field);
}

/** Returns whether a value is a non-negative safe integer, such as an index, a version or a count. */
export function isCount(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 0;
}

const MAX_SHOWN_LENGTH = 60;

/** Returns the error for a field whose value does not match the description `expected`. */
export function mustBe(field: string, expected: string, value: unknown): InvalidArgumentError {
  if (value === undefined) return new InvalidArgumentError(`${field} is missing; it must be ${expected}`, field);
  const shown = showValue(value);
  const found = shown.length > MAX_SHOWN_LENGTH ? `${shown.slice(0, MAX_SHOWN_LENGTH)}...` : shown;
  return new InvalidArgumentError(`${field} must be ${expected}, not ${found}`, field, expected);
}

function showValue(value: unknown): string {
  if (typeof value === "number") return String(value);
  if (typeof value === "bigint") return `the BigInt ${value}n`;
  try {
    return JSON.stringify(value) ?? String(value);
  } catch {
    // JSON cannot show an object that is cyclic or holds a BigInt.
    return "this object";
  }
}

/** Wraps a check for a value that is or may be a secret, so that its errors do not show the value. */
export function hidden<T>(check: Check<T>): Check<T> {
  const quiet = (value: unknown, field: string): T => {
    try {
      return check(value, field);
    } catch (error) {
      // `mustBe` sets `expected` whenever its message shows the value. Other errors can pass unchanged.
      if (!(error instanceof InvalidArgumentError) || error.expected === undefined) throw error;
      throw new InvalidArgumentError(`${error.field} must be ${error.expected}`, error.field);
    }
  };
  return Object.assign(quiet, check);
}

const boundsOf = (min: number, max: number): string =>
  max === Number.MAX_SAFE_INTEGER ? `, ${min} or more` : ` from ${min} to ${max}`;

/** Returns a check for an integer within inclusive bounds. `unit` appears in the error message. */
export function integer(min = 0, max = Number.MAX_SAFE_INTEGER, unit = ""): Check<number> {
  const kind = unit === "" ? "an integer" : `an integer number of ${unit}`;
  const expected = kind + boundsOf(min, max);
  const check = (value: unknown, field: string): number => {
    if (Number.isSafeInteger(value) && (value as number) >= min && (value as number) <= max) return value as number;
    throw mustBe(field, expected, value);
  };
  return Object.assign(check, { fromText: (given: string) => (/^-?\d+$/.test(given) ? Number(given) : given) });
}

/** Returns a check for a number above 0, which need not be an integer. */
export function positive(max = Number.MAX_VALUE): Check<number> {
  const check = (value: unknown, field: string): number => {
    if (typeof value === "number" && value > 0 && value <= max) return value;
    throw mustBe(field, `a number above 0${max < Number.MAX_VALUE ? `, ${max} at most` : ""}`, value);
  };
  return Object.assign(check, { fromText: (given: string) => (Number.isNaN(Number(given)) ? given : Number(given)) });
}

/** Returns a check for a number within inclusive bounds, which need not be an integer. */
export function number(min: number, max: number): Check<number> {
  return (value, field) => {
    if (typeof value === "number" && value >= min && value <= max) return value;
    throw mustBe(field, `a number from ${min} to ${max}`, value);
  };
}

export const portNumber = integer(0, 65_535);

export const boolean: Check<boolean> = Object.assign(
  (value: unknown, field: string): boolean => {
    if (typeof value === "boolean") return value;
    throw mustBe(field, "true or false", value);
  },
  {
    fromText: (text: string): unknown => {
      if (/^(true|yes|on|1)$/i.test(text)) return true;
      if (/^(false|no|off|0)$/i.test(text)) return false;
      return text;
    },
  },
);

export const nonEmpty: Check<string> = (value, field) => {
  if (typeof value === "string" && value !== "") return value;
  throw mustBe(field, "a non-empty string", value);
};

export function oneOf<const T extends string>(words: readonly T[]): Check<T> {
  const check = (value: unknown, field: string): T => {
    if (words.includes(value as T)) return value as T;
    throw mustBe(field, `one of ${words.map((word) => `"${word}"`).join(", ")}`, value);
  };
  return Object.assign(check, { words });
}

/** Returns a check for an array of `item`. `what` names the items in the error message. */
export function listOf<T>(item: Check<T>, what: string): Check<readonly T[]> {
  const check = (value: unknown, field: string): readonly T[] => {
    if (!Array.isArray(value)) throw mustBe(field, `a list of ${what}`, value);
    return value.map((each, i) => item(each, `${field}[${i}]`));
  };
  return Object.assign(check, { fromText: (given: string) => given.split(",").filter((each) => each !== "") });
}

/**
 * Returns a check for an object that has all of `fields`, may have some of `others`, and has nothing else.
 *
 * @example
 * requiredFields({ host: nonEmpty }, { port: portNumber }) // accepts { host: "a" } and { host: "a", port: 80 }
 */
export function requiredFields<C extends Checks, O extends Checks = {}>(
  fields: C,
  others?: O,
): Check<Checked<C> & Partial<Checked<O>>> {
  const checkPresent = optionalFields({ ...fields, ...others });
  return (value, field) => {
    const found = checkPresent(value, field);
    // Calling the check of a missing field with undefined throws that field's own error message.
    for (const name of Object.keys(fields)) {
      if (found[name] === undefined) fields[name]!(undefined, fieldPath(field, name));
    }
    return found as Checked<C> & Partial<Checked<O>>;
  };
}

/**
 * Returns a check for an object that may have some of `fields`, and has nothing else. Undefined counts as absent.
 */
export function optionalFields<C extends Checks>(fields: C): Check<Partial<Checked<C>>> {
  const check = (value: unknown, field: string): Partial<Checked<C>> => {
    if (typeof value !== "object" || value === null || Array.isArray(value)) {
      throw mustBe(field, `an object with ${Object.keys(fields).join(", ")}`, value);
    }
    const result: Record<string, unknown> = {};
    for (const [name, each] of Object.entries(value)) {
      if (!Object.hasOwn(fields, name)) throw unknownField(fieldPath(field, name), name, Object.keys(fields));
      if (each !== undefined) result[name] = fields[name]!(each, fieldPath(field, name));
    }
    return result as Partial<Checked<C>>;
  };
  return Object.assign(check, { fields });
}

const fieldPath = (field: string, name: string): string => (field === "" ? name : `${field}.${name}`);

/** Returns the error for an unknown field, with the name that was probably meant. */
export function unknownField(field: string, name: string, known: readonly string[]): InvalidArgumentError {
  const near = nearest(name, known);
  const hint = near === undefined ? `valid settings: ${known.join(", ")}` : `did you mean ${near}?`;
  return new InvalidArgumentError(`unknown setting ${field}; ${hint}`, field);
}

/** A shorter prefix is too ambiguous for a suggestion. */
const MIN_PREFIX_LENGTH = 3;

/** The names that settings and options no longer have, each with its replacement. */
const REPLACEMENTS: Readonly<Record<string, string>> = {
  timeout: "electionTimeout",
  learningInterval: "heartbeatInterval",
  followerRest: "followerBatchMs",
  restMs: "followerBatchMs",
  patienceMs: "rpcTimeoutMs",
  maxRaftStates: "groupSettings",
  services: "groupSettings",
  isQuestion: "isQuery",
  onAmnesia: "onFollowerDataLoss",
  waits: "longPoll",
  isPart: "isTracked",
};

/** Returns the one of `known` that has replaced `typed`. Both may be spelt as a setting, a flag or a variable. */
export function replacementOf(typed: string, known: readonly string[]): string | undefined {
  const [, replacement] = Object.entries(REPLACEMENTS).find(([old]) => isSameName(old, typed)) ?? [];
  return replacement && known.find((candidate) => isSameName(candidate, replacement));
}

export const isSameName = (one: string, other: string): boolean => normalizeName(one) === normalizeName(other);

/**
 * Returns a "did you mean" suggestion: the known name of which `typed` is a unique prefix, a former name or a typo, or
 * else undefined.
 */
export function nearest(typed: string, known: readonly string[]): string | undefined {
  const wanted = normalizeName(typed);
  const completions = known.filter(
    (candidate) => wanted.length >= MIN_PREFIX_LENGTH && normalizeName(candidate).startsWith(wanted),
  );
  if (completions.length === 1) return completions[0];
  const replacement = replacementOf(typed, known);
  if (replacement !== undefined) return replacement;

  // A typo may have one edit for every three letters, and at least one. A candidate must be closer than `bestDistance`,
  // so that starts at one more.
  let best: string | undefined;
  let bestDistance = Math.max(1, Math.floor(wanted.length / 3)) + 1;
  for (const candidate of known) {
    const name = normalizeName(candidate);
    // The distance is at least the difference in length, so a huge name costs no search.
    if (Math.abs(wanted.length - name.length) >= bestDistance) continue;
    const distance = editDistance(wanted, name);
    if (distance >= bestDistance) continue;
    best = candidate;
    bestDistance = distance;
  }
  return best;
}

/** Normalizes a name for comparison: "ttlMs", "ttl-ms" and "TTL_MS" all become "ttlms". */
export const normalizeName = (name: string): string => name.toLowerCase().replace(/[-_]/g, "");

/** Returns the Damerau-Levenshtein distance: the number of insertions, deletions, substitutions and adjacent swaps. */
export function editDistance(a: string, b: string): number {
  // `row[j]` is the distance between the first `i` letters of `a` and the first `j` of `b`.
  let twoRowsUp: number[] = [];
  let rowAbove = Array.from({ length: b.length + 1 }, (_, j) => j);
  for (let i = 1; i <= a.length; i++) {
    const row = [i];
    for (let j = 1; j <= b.length; j++) {
      const deletion = (rowAbove[j] as number) + 1;
      const insertion = (row[j - 1] as number) + 1;
      const substitution = (rowAbove[j - 1] as number) + (a[i - 1] === b[j - 1] ? 0 : 1);
      const isSwap = i > 1 && j > 1 && a[i - 1] === b[j - 2] && a[i - 2] === b[j - 1];
      const swap = isSwap ? (twoRowsUp[j - 2] as number) + 1 : Infinity;
      row.push(Math.min(deletion, insertion, substitution, swap));
    }
    twoRowsUp = rowAbove;
    rowAbove = row;
  }
  return rowAbove[b.length] as number;
}
