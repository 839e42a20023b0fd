// The parser of the small language of `kvraft txn`, whose lines are comparisons and operations:
//
//     if value stock = 1
//     then put stock 0
//     else get sold

import { MAX_TRANSACTION_OPS, MAX_TTL_MS } from "../../../kvraft/commands.js";
import type { Comparison, TxnOp, Value } from "../../../kvraft/internal.js";
import { InvalidArgumentError, nearest } from "../../../runtime/index.js";
import { endOfString } from "../input.js";
import { duration } from "../options.js";
import { decodeBytes } from "../value.js";

/** A transaction, parsed from the input of `kvraft txn`. */
export interface Parsed {
  readonly comparisons: readonly Comparison[];
  readonly steps: readonly TxnOp[];
  readonly otherwise: readonly TxnOp[];
}

const NUMBERS = ["version", "created", "modified"] as const;
const RELATIONS = ["=", "!=", "<", ">"] as const;
type Relation = (typeof RELATIONS)[number];
const QUOTES = "put a string with spaces in double quotes";
const SECTIONS = ["if", "then", "else"];
const COMPARISONS = ["value", ...NUMBERS, "exists", "missing"];
const STEPS = ["put", "append", "delete", "delete-range", "get"];

/**
 * Parses the lines of a transaction. "if", "then" and "else" each start a section, either on their own line or before
 * its first item. Lines before any keyword belong to "then".
 * @throws InvalidArgumentError naming the line
 */
export function parseTransaction(lines: Iterable<string>): Parsed {
  const comparisons: Comparison[] = [];
  const steps: TxnOp[] = [];
  const otherwise: TxnOp[] = [];
  let section = "then";
  for (const line of lines) {
    if (!/^\s*[^#\s]/.test(line)) continue;
    const words = wordsOf(line);
    if (SECTIONS.includes(words[0]?.toLowerCase() ?? "")) section = (words.shift() as string).toLowerCase();
    if (words[0] === undefined) continue;
    words[0] = words[0].toLowerCase();
    if (section === "if") {
      comparisons.push(comparisonOf(words, line));
    } else {
      (section === "then" ? steps : otherwise).push(stepOf(words, line));
    }
    if (Math.max(comparisons.length, steps.length, otherwise.length) > MAX_TRANSACTION_OPS) {
      throw new InvalidArgumentError(`"${section}" has more than ${MAX_TRANSACTION_OPS} lines; split the transaction`);
    }
  }
  if (steps.length + otherwise.length === 0) {
    throw new InvalidArgumentError("the transaction has no operations; give lines like 'put KEY TEXT', or see --help");
  }
  return { comparisons, steps, otherwise };
}

/** No valid line has this many words, so further ones need not be read. */
const MAX_WORDS = 10;

/** Splits a line at spaces. A word in double quotes is a JSON string, and may have spaces. */
function wordsOf(line: string): string[] {
  const words: string[] = [];
  const bare = /\S+/g;
  for (let match = bare.exec(line); match !== null && words.length < MAX_WORDS; match = bare.exec(line)) {
    const [word] = match;
    if (!word.startsWith('"')) {
      words.push(word);
      continue;
    }
    // The word goes on to the first space after its closing quote.
    bare.lastIndex = endOfString(line, match.index);
    const quoted = bare.test(line) ? line.slice(match.index, bare.lastIndex) : word;
    try {
      words.push(JSON.parse(quoted) as string);
    } catch {
      throw new InvalidArgumentError(`${line}: ${quoted} is not a valid JSON string`);
    }
  }
  return words;
}

/**
 * Reads a value, which is one word of text, or "hex" or "base64" and the bytes. Returns undefined for anything else.
 */
function valueIn(words: readonly string[], line: string): Value | undefined {
  const [first, data = ""] = words;
  if (words.length === 1) return first;
  const encoding = first?.toLowerCase();
  if (words.length !== 2 || (encoding !== "hex" && encoding !== "base64")) return undefined;
  return decodeBytes(encoding, data, `${line}: the value`);
}

function putOf([, key = "", ...rest]: readonly string[], line: string): TxnOp {
  const hasTtl = rest.length > 2 && rest.at(-2)?.toLowerCase() === "ttl";
  const value = valueIn(hasTtl ? rest.slice(0, -2) : rest, line);
  if (value === undefined) throw new InvalidArgumentError(`${line}: write put KEY TEXT; ${QUOTES}`);
  if (!hasTtl) return ["put", key, value];
  const ttl = rest.at(-1) as string;
  if (ttl.toLowerCase() === "keep") return ["put", key, value, { keepTtl: true }];
  // A bare number is refused, because it would count as milliseconds, and the user may mean seconds.
  if (/^[\d.]+$/.test(ttl)) throw new InvalidArgumentError(`${line}: give the ttl a unit, as in ${ttl}s or ${ttl}ms`);
  return ["put", key, value, { ttlMs: duration(1, MAX_TTL_MS)(ttl, `${line}: ttl`) }];
}

function comparisonOf(words: readonly string[], line: string): Comparison {
  const [field = "", key = "", relation = "", operand = ""] = words;
  const check = (isRight: boolean, usage: string): void => {
    if (!isRight) throw new InvalidArgumentError(`${line}: write ${usage}`);
  };
  if (field === "exists" || field === "missing") {
    check(words.length === 2, `${field} KEY`);
    // A missing key has version 0.
    return [key, "version", field === "exists" ? ">" : "=", 0];
  }
  const sign = RELATIONS.find((each) => each === relation);
  if (field === "value") {
    const isSign = sign === "=" || sign === "!=";
    const value = valueIn(words.slice(3), line);
    check(value !== undefined && isSign, `value KEY = TEXT, or !=; ${QUOTES}`);
    return [key, field, sign as "=" | "!=", value as Value];
  }
  if (STEPS.includes(field)) {
    throw new InvalidArgumentError(`${line}: this is not a comparison; write "then" before it`);
  }
  const number = NUMBERS.find((each) => each === field);
  if (number === undefined) throw unknown(field, COMPARISONS, line);
  check(words.length === 4 && sign !== undefined && /^\d+$/.test(operand), `${field} KEY = NUMBER, or !=, <, >`);
  return [key, number, sign as Relation, Number(operand)];
}

function stepOf(words: readonly string[], line: string): TxnOp {
  const [what = "", key, value] = words;
  if (!STEPS.includes(what)) throw unknown(what, STEPS, line);
  if (what === "put") return putOf(words, line);
  const takesText = what === "append";
  if (words.length !== (takesText ? 3 : 2)) {
    const usage = takesText ? `${what} KEY TEXT; ${QUOTES}` : `${what} ${what === "delete-range" ? "PREFIX" : "KEY"}`;
    throw new InvalidArgumentError(`${line}: write ${usage}`);
  }
  if (takesText) return [what, key as string, value as string];
  return [what === "delete-range" ? "deleteRange" : (what as "delete" | "get"), key as string];
}

function unknown(word: string, known: readonly string[], line: string): Error {
  const near = nearest(word, known);
  const hint = near === undefined ? `known are ${known.join(", ")}` : `did you mean ${near}?`;
  return new InvalidArgumentError(`${line}: unknown keyword "${word}"; ${hint}`);
}
