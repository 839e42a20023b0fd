// The parser for the small English grammar of the visualizer's lessons, such as "S0 S1 crash". S0 is a server, and c0 a
// client. script-events.ts and moments.ts list the sentences.

import { InvalidArgumentError, nearest } from "../../runtime/index.js";

/**
 * A kind of sentence that a lesson may contain. The servers, clients, numbers and words in its `form` are placeholders.
 */
export interface Sentence<T> {
  /** An example, for errors and the documentation. */
  readonly form: string;
  readonly pattern: RegExp;
  /** Builds the sentence's meaning from the capture groups of its pattern. */
  readonly read: (...parts: string[]) => T;
}

/** The kinds of file that are written in sentences: a lesson of the visualizer, and a script of the demo. */
export type Genre = "lesson" | "script";

/** How many servers and clients a lesson has. */
export interface Cast {
  readonly servers: number;
  readonly clients: number;
  /** What errors call the file. Default: "lesson". */
  readonly genre?: Genre;
}

/** Separates the names of a list. */
export const AND = "(?:, ?| )";
/** The pattern for one or more servers. */
export const SERVERS = `(S\\d+(?:${AND}S\\d+)*)`;
export const SERVER = "(S\\d+)";
export const CLIENT = "(c\\d+)";
/** The pattern for a value without quotes. */
export const WORD = "([A-Za-z0-9]+)";
/** The pattern for a text in double quotes. A backslash escapes a quote or a backslash, as in JSON. */
export const QUOTED = String.raw`"(?:[^"\\\x00-\x1f\x7f-\x9f]|\\["\\])+"`;
export const KEY = "([\\w/.:-]+)";
/** Matches a client's call. Its key and value name no server or client, whatever they look like. */
export const CALL = /^(c\d+) (?:puts|appends|reads|gets|deletes) .*/;

const VALUE_ADVICE =
  'a value has letters and digits, or is in double quotes, such as ", world". It is not empty, and has no control ' +
  'characters. Only ", waiting 300 ms" may follow it';

/** Returns the servers and clients that a sentence names. */
export function namesIn(text: string): string[] {
  return text.replace(CALL, "$1").match(/\b[Sc]\d+\b/g) ?? [];
}

export function sentence<T>(form: string, pattern: string, read: Sentence<T>["read"]): Sentence<T> {
  return { form, pattern: new RegExp(`^${pattern}$`), read };
}

/** Converts the names of servers or clients, such as "S0 S2", to their numbers. */
export function numbersOf(names: string): number[] {
  return [...new Set(namesIn(names))].map((name) => Number(name.slice(1)));
}

/**
 * Parses a sentence with the first form that matches it.
 * @throws InvalidArgumentError that names the field, and the form that was probably meant
 */
export function readSentence<T>(forms: readonly Sentence<T>[], text: string, field: string, cast: Cast): T {
  for (const { pattern, read } of forms) {
    const found = pattern.exec(text);
    if (found === null) continue;
    checkNames(text, field, cast);
    return read(...found.slice(1));
  }
  throw new InvalidArgumentError(`${field}: "${text}" is not understood; ${adviceFor(forms, text)}`, field);
}

function adviceFor(forms: readonly Sentence<unknown>[], text: string): string {
  const examples = forms.map(({ form }) => form);
  const [, verb, key = ""] = /^c\d+ (\w+) ([^\s,]+)/.exec(text) ?? [];
  if (CALL.test(text) && examples.some((form) => CALL.test(form))) {
    if (!new RegExp(`^${KEY}$`).test(key)) return 'a key has only ASCII letters, digits, "/", ".", ":", "-" and "_"';
    if (verb === "puts" || verb === "appends") return VALUE_ADVICE;
  }
  const near = nearest(text, examples);
  return near === undefined ? `the sentences it can be are ${quoted(forms)}` : `did you mean "${near}"?`;
}

/** @throws InvalidArgumentError if the text names a server or client that does not exist */
export function checkNames(text: string, field: string, { clients, servers, genre = "lesson" }: Cast): void {
  for (const name of namesIn(text)) {
    const [kind] = name;
    const count = kind === "S" ? servers : clients;
    if (Number(name.slice(1)) < count) continue;
    const what = kind === "S" ? "servers" : "clients";
    const all = count === 1 ? `only ${kind}0` : `${kind}0 to ${kind}${count - 1}`;
    const why = count === 0 ? `nothing that happens names any ${what}` : `the ${what} of this ${genre} are ${all}`;
    throw new InvalidArgumentError(`${field}: there is no ${name}; ${why}`, field);
  }
}

function quoted(forms: readonly Sentence<unknown>[]): string {
  return forms.map(({ form }) => `"${form}"`).join(", ");
}
