// The validators from which the format of a plan is built.

import {
  requiredFields,
  listOf,
  mustBe,
  number,
  oneOf,
  integer,
  type Check,
  type Checked,
  type Checks,
} from "../../../runtime/index.js";

type Frozen<T> = T extends object ? { readonly [K in keyof T]: Frozen<T[K]> } : T;

/** The deeply read-only type of the values that a check accepts. */
export type Of<C extends Check<unknown>> = Frozen<ReturnType<C>>;

/** Eleven days: a longer run would never end. */
export const MOST_MS = 1e9;

/** A time in milliseconds. */
export const ms = number(0, MOST_MS);
/** A probability from 0 to 1. */
export const rate = number(0, 1);

export const text: Check<string> = (value, field) => {
  if (typeof value === "string") return value;
  throw mustBe(field, "a string", value);
};

function pairOf<T>(item: Check<T>, what: string): Check<readonly [T, T]> {
  return (value, field) => {
    const [one, other, ...more] = listOf(item, what)(value, field);
    if (one !== undefined && other !== undefined && more.length === 0) return [one, other];
    throw mustBe(field, `a pair of ${what}`, value);
  };
}

/** Both ends of a range, both included. */
export type Range = readonly [min: number, max: number];
export const RangeAt = { min: 0, max: 1 } as const;

export const range: Check<Range> = (value, field) => {
  const found = pairOf(ms, "times")(value, field);
  if (found[RangeAt.min] <= found[RangeAt.max]) return found;
  throw mustBe(field, "a range with the lower bound first", value);
};

/** The maximum size of a Paxos group. */
export const MOST_SERVERS = 31;

/** A server's number. It is checked against the plan's server count after the rest of the plan is validated. */
export const server = integer(0, MOST_SERVERS - 1);

/** A server's number, or null if the run chooses the server. */
export const serverOrAny: Check<number | null> = (value, field) => (value === null ? null : server(value, field));

/** One direction between two servers. */
export type Link = readonly [from: number, to: number];
export const LinkAt = { from: 0, to: 1 } as const;

export const links: Check<readonly Link[]> = listOf(pairOf(server, "servers"), "links");

type Table = Readonly<Record<string, Checks>>;
type OptionalOf<O extends Table, K> = K extends keyof O ? Partial<Checked<O[K]>> : unknown;
type Kinds<By extends string, T extends Table, O extends Table> = {
  [K in keyof T]: { readonly [B in By]: K } & Checked<T[K]> & OptionalOf<O, K>;
}[keyof T];

/**
 * An object whose field `by` names its kind; `table` has the other fields of each kind, and `optional` those that may
 * be left out.
 */
export function kinds<By extends string, T extends Table, O extends Table = {}>(
  by: By,
  table: T,
  optional?: O,
): Check<Kinds<By, T, O>> {
  const kind = oneOf(Object.keys(table));
  return (value, field) => {
    const name = kind((value as Readonly<Record<string, unknown>> | null)?.[by], `${field}.${by}`);
    return requiredFields({ [by]: kind, ...table[name] }, optional?.[name])(value, field) as unknown as Kinds<By, T, O>;
  };
}
