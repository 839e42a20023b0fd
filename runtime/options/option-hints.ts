// Works out what a caller has meant by an unknown name in an object of options, and words the hint. `call` is the name
// of the call, `known` lists its options, and `name` is what the user wrote.

import { isSameName, nearest, normalizeName } from "./checks.js";
import { ADVICE, CONDITIONS, EXPLANATIONS, FOREIGN_OPTIONS, KVRAFT_OPTIONS } from "./option-names.js";

/** Maps each name that kvraft or another library uses, in normalized form, to the options that it may stand for. */
const MEANINGS = new Map<string, readonly string[]>();
for (const name of KVRAFT_OPTIONS) MEANINGS.set(normalizeName(name), []);
// A name such as `from` is in both tables, and keeps its foreign meanings.
for (const { names, meant } of FOREIGN_OPTIONS) {
  for (const name of names) MEANINGS.set(normalizeName(name), meant);
}

export function listOptions(known: readonly string[]): string {
  return known.length === 0 ? "it takes no options" : `valid options: ${known.join(", ")}`;
}

/** Returns what to write instead of `name`. */
export function hintFor(call: string, name: string, known: readonly string[]): string {
  const advice = ADVICE.find((each) => each.call === call && each.options.includes(name))?.advice;
  if (advice !== undefined) return advice;

  const meant = optionMeantBy(name, known);
  if (meant !== undefined) return suggest(call, name, meant, known);

  const isCondition = CONDITIONS.some((condition) => isSameName(condition, name));
  return isCondition ? "for a conditional write, use putIf or a transaction" : `${listOptions(known)}. Leave it out`;
}

/** Returns the option in `known` that `name` probably stands for, if there is one. */
function optionMeantBy(name: string, known: readonly string[]): string | undefined {
  // A name that neither kvraft nor another library uses may be a typo or an abbreviation.
  const meanings = MEANINGS.get(normalizeName(name));
  if (meanings === undefined) return nearest(name, known);

  const respelled = known.find((option) => isSameName(option, name));
  if (respelled !== undefined) return respelled;

  const translated = meanings.find((option) => known.includes(option));
  if (translated !== undefined) return translated;

  return known.find((option) => normalizeName(option).startsWith(normalizeName(name)));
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
