// Works out what a caller has meant by an unknown name in an object of options, and words the hint. `call` is the name
// of the call, `known` lists its options, and `name` is what the user wrote.

import { nearest, normalizeName } from "./checks.js";
import {
  CONDITIONS,
  EXPLANATIONS,
  FOREIGN_OPTIONS,
  KVRAFT_OPTIONS,
  MISPLACED,
  NEVER_ABBREVIATED,
  NEVER_IGNORED,
} from "./option-names.js";

/** Maps each name that kvraft or another library uses, in normalized form, to the options that it may stand for. */
const MEANINGS = new Map<string, readonly string[]>();
for (const name of KVRAFT_OPTIONS) MEANINGS.set(normalizeName(name), []);
// A name such as `from` is in both tables, and keeps its foreign meanings.
for (const { names, meant } of FOREIGN_OPTIONS) {
  for (const name of names) MEANINGS.set(normalizeName(name), meant);
}

const isSameName = (one: string, other: string): boolean => normalizeName(one) === normalizeName(other);

export function listOptions(known: readonly string[]): string {
  return known.length === 0 ? "it takes no options" : `valid options: ${known.join(", ")}`;
}

/** Returns what the call does instead, if `name` is an option of another call that this one seems to take. */
export function adviceFor(call: string, name: string): string | undefined {
  return MISPLACED.find((each) => each.call === call && each.options.includes(name))?.advice;
}

/** Returns what to write instead of `name`, or undefined if the call loses nothing by ignoring it. */
export function hintFor(call: string, name: string, known: readonly string[]): string | undefined {
  const meant = optionMeantBy(name, known);
  if (meant !== undefined) return suggest(call, name, meant, known);

  // The call has no such option, so the name is refused only if ignoring it would do harm.
  if (!isNeverIgnored(call, name)) return undefined;
  const isCondition = CONDITIONS.some((condition) => isSameName(condition, name));
  return isCondition ? "for a conditional write, use putIf or a transaction" : listOptions(known);
}

/** Returns the option in `known` that `name` probably stands for, if there is one. */
function optionMeantBy(name: string, known: readonly string[]): string | undefined {
  // An option that is never abbreviated still matches a name that is one letter shorter, which is a typo.
  const matchable = known.filter((option) => !NEVER_ABBREVIATED.includes(option) || name.length >= option.length - 1);

  // A name that neither kvraft nor another library uses may be a typo or an abbreviation.
  const meanings = MEANINGS.get(normalizeName(name));
  if (meanings === undefined) return nearest(name, matchable);

  const respelled = known.find((option) => isSameName(option, name));
  if (respelled !== undefined) return respelled;

  const translated = meanings.find((option) => known.includes(option));
  if (translated !== undefined) return translated;

  return matchable.find((option) => normalizeName(option).startsWith(normalizeName(name)));
}

/** Says "did you mean" only if renaming the option keeps its meaning. Otherwise it says what `meant` is. */
function suggest(call: string, name: string, meant: string, known: readonly string[]): string {
  const isForeignName = MEANINGS.get(normalizeName(name))?.includes(meant);
  if (!isForeignName) return suggestForTypo(name, meant);

  // Only the calls on a range of keys have the option `before`.
  const isRangeBound = known.includes("before") && ["from", "after", "before"].includes(meant);
  if (isRangeBound) return suggestRangeBound(name, meant, known);

  // In the calls of `shards`, `from` is a backup, which its explanation does not fit.
  if (meant === "from" && call.startsWith("shards.")) return listOptions(known);

  return isSynonym(name, meant) ? didYouMean(meant) : `use ${meant}, which is ${EXPLANATIONS[meant]?.definition}`;
}

/** A typo or an abbreviation may end in a unit of seconds, as in ttlS, ttl_s, ttlSecs or ttlSeconds. */
function suggestForTypo(name: string, meant: string): string {
  const isInSeconds = /([a-z]S|_s|[sS]ecs?|[sS]econds)$/.test(name) && !isSameName(name, meant);
  return isDuration(meant) && isInSeconds ? `use ${meant}, which is in milliseconds, not seconds` : didYouMean(meant);
}

function suggestRangeBound(name: string, meant: string, known: readonly string[]): string {
  // The synonyms of `from`, such as `startRevision`, name a revision. They are wrong in a range, whose `from` is a key.
  if (meant !== "from" && isSynonym(name, meant)) return didYouMean(meant);

  const order = known.includes("reverse") ? "; with reverse, it begins at its greatest key" : "";
  return `its bounds are keys: a range begins with from (inclusive) or after (exclusive), and ends with before (exclusive)${order}`;
}

function didYouMean(option: string): string {
  return isDuration(option) ? `did you mean ${option} (in milliseconds)?` : `did you mean ${option}?`;
}

function isDuration(option: string): boolean {
  return option.endsWith("Ms");
}

function isSynonym(name: string, option: string): boolean {
  const synonyms = EXPLANATIONS[option]?.synonyms ?? [];
  return synonyms.some((synonym) => isSameName(synonym, name));
}

/** Whether `NEVER_IGNORED` lists `name` for `call`, or an option that the name may stand for. */
function isNeverIgnored(call: string, name: string): boolean {
  const meanings = MEANINGS.get(normalizeName(name));
  if (meanings === undefined) return false;

  const isAsked = (option: string): boolean => isSameName(option, name) || meanings.includes(option);
  return NEVER_IGNORED.some(({ options, calls }) => (calls === "all" || calls.includes(call)) && options.some(isAsked));
}
