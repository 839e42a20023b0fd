// Parses settings that are written with a unit, such as "1h 30m" or "64MiB". settings.ts applies this to each setting
// whose placeholder in --help is <ms>, <seconds> or <bytes>.

import type { Check } from "./checks.js";
import { InvalidArgumentError } from "../errors.js";

/** A kind of quantity that can be written with a unit. */
export interface Quantity {
  /** The unit of a bare number. */
  readonly base: string;
  readonly examples: string;
  /** The milliseconds or bytes in one base unit, such as 1000 for seconds. The default is 1. */
  readonly scale?: number;
  /** Returns the milliseconds or bytes in the named unit, or undefined if the name is unknown or ambiguous. */
  readonly factorOf: (unit: string) => number | undefined;
}

const DURATION_UNITS: readonly (readonly [names: RegExp, ms: number])[] = [
  [/^(ms|msecs?|millis|milliseconds?)$/i, 1],
  [/^(s|secs?|seconds?)$/i, 1000],
  // A capital M is refused, because other tools read it as months.
  [/^m$/, 60_000],
  [/^(mins?|minutes?)$/i, 60_000],
  [/^(h|hrs?|hours?)$/i, 3_600_000],
  [/^(d|days?)$/i, 86_400_000],
  [/^(w|weeks?)$/i, 604_800_000],
];

const DURATION: Quantity = {
  base: "ms",
  examples: "500ms, 10s, 5m, 2h or 30d",
  factorOf: (unit) => {
    const [, factor] = DURATION_UNITS.find(([names]) => names.test(unit)) ?? [];
    return factor;
  },
};

/** A duration whose bare number counts seconds. */
const SECONDS: Quantity = { ...DURATION, base: "s", examples: "10s, 5m or 2h", scale: 1000 };

const SIZE: Quantity = {
  base: "bytes",
  examples: "512KiB, 64MiB, 2GiB or 100MB",
  factorOf: (unit) => {
    if (/^(b|bytes?)$/i.test(unit)) return 1;
    // A lone K, M or G is refused, because Docker reads it as a power of 1024 and Kubernetes as a power of 1000.
    const [, prefix, suffix = ""] = /^([kmgt])(ib?|b)$/.exec(unit.toLowerCase()) ?? [];
    return prefix === undefined ? undefined : (suffix === "b" ? 1000 : 1024) ** ("kmgt".indexOf(prefix) + 1);
  },
};

/** The quantity of each placeholder that stands for one. */
export const QUANTITIES: ReadonlyMap<string, Quantity> = new Map([
  ["<ms>", DURATION],
  ["<seconds>", SECONDS],
  ["<bytes>", SIZE],
]);

/** Parses "250", "1.5s" or "1h 30m" into base units. Returns undefined if the text is no such quantity. */
function parse({ factorOf, scale = 1 }: Quantity, given: string): number | undefined {
  const text = given.trim();
  if (/^-?\d+(\.\d+)?$/.test(text)) return Number(text);
  let sum = 0;
  let length = 0;
  for (const [term, amount, unit = ""] of text.matchAll(/(\d+(?:\.\d+)?|\.\d+)\s*([a-z]+)\s*/giy)) {
    sum += Number(amount) * (factorOf(unit) ?? NaN);
    length += term.length;
  }
  if (length === 0 || length < text.length || Number.isNaN(sum)) return undefined;
  // Rounding must not turn a small amount into 0, which switches many settings off.
  return (Math.round(sum) || sum) / scale;
}

/** Extends a check of a number so that it also accepts a string with a unit. Errors also show the value as written. */
export function withUnits<T>(quantity: Quantity, check: Check<T>): (value: unknown, field: string) => T {
  return (value, field) => {
    if (typeof value !== "string") return check(value, field);
    const amount = parse(quantity, value);
    try {
      return check(amount ?? value, field);
    } catch (error) {
      if (!(error instanceof InvalidArgumentError) || error.expected === undefined) throw error;
      const unit = value.trim() === String(amount) ? "" : ` ${quantity.base} (${value.trim()})`;
      const hint = amount === undefined ? `; a unit works too, as in ${quantity.examples}` : unit;
      throw new InvalidArgumentError(error.message + hint, field, error.expected);
    }
  };
}
