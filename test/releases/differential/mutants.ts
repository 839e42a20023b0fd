// Faults that are planted in a copy of the build, to show that the generated programs would find them.

import type { Damage } from "../build.js";
import { BURSTS, EDGES, IMPATIENT_TOURS, REAL_TOURS, TOURS, type Suite } from "./suites.js";

export interface Mutant {
  readonly damage: Damage;
  /** The suite that must find it. */
  readonly suite: Suite;
}

function mutant(suite: Suite, from: Damage["from"], to: string): Mutant {
  return { suite, damage: { files: /^bundle.*\.c?js$/, from, to } };
}

/** The bundler may give `unchanged` a suffix. */
const RECORDED_READ = /this\.keyConditions\.set\(key, unchanged[$\d]*\(key, row\)\)/g;

export const MUTANTS: Readonly<Record<string, Mutant>> = {
  "a cancelled write is never maybeApplied": mutant(
    BURSTS,
    "errorOf(call.carrier.hasSent?.() ?? call.wasSent)",
    "errorOf(false)",
  ),
  "the adapters drop TTLs": mutant(TOURS, "ttlMs: Math.ceil(ttlMs)", "ttlMs: undefined"),
  "the adapters stop escaping keys": mutant(TOURS, "name.replace(reserved, (character) => ESCAPES[character])", "name"),
  "a session's touch keeps the old cookie": mutant(TOURS, "cookie: session.cookie", "cookie: stored.cookie"),
  "a refused putIf returns a negative version": mutant(TOURS, "version: Math.abs(result)", "version: result"),
  "an error has another code": mutant(TOURS, 'super("NOT_INTEGER"', 'super("NOT_A_NUMBER"'),
  "an exact watch also reports longer keys": mutant(TOURS, "this.isExact = exact === true", "this.isExact = false"),
  "a job ignores its offset": mutant(TOURS, "scheduleOf(when, offsetMs);", "scheduleOf(when, void 0);"),
  "a traced call has no key": mutant(TOURS, 'key: typeof key === "string" ? key : void 0', "key: void 0"),
  "a transaction misses the change of a key that it has read": mutant(TOURS, RECORDED_READ, "(row === null && $&)"),
  "a transaction misses the creation of a key that it has read": mutant(TOURS, RECORDED_READ, "(row !== null && $&)"),
  "a default timeout limits the wait for a lock": mutant(
    IMPATIENT_TOURS,
    'call.caller === "internal" || waits ||',
    'call.caller === "internal" || (waits && call.facts.returns) ||',
  ),
  "a default timeout replaces a call's options": mutant(
    REAL_TOURS,
    /\.\.\.inheritedBy\(options\),\s*\.\.\.options,/g,
    "",
  ),
  "atLeast refuses the last item": mutant(EDGES, "sum >= (atLeast ??", "sum > (atLeast ??"),
  "the default TTL of locks is halved": mutant(
    EDGES,
    "const { ttlMs = DEFAULT_TTL_MS } = options",
    "const { ttlMs = DEFAULT_TTL_MS / 2 } = options",
  ),
  "a value of exactly maxValueBytes is refused": mutant(EDGES, "next.bytes > maxBytes", "next.bytes >= maxBytes"),
};

/** A watch begins one revision late, so a program waits for ever for its first change. */
export const LATE_WATCH = mutant(TOURS, "Math.max(from, 1)", "Math.max(from + 1, 1)");
