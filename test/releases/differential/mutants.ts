// Faults that are planted in a copy of the build, to show that the generated programs would find them.

import type { Damage } from "../build.js";

const inBundle = (from: Damage["from"], to: string): Damage => ({ files: /^bundle.*\.c?js$/, from, to });

export const MUTANTS: Readonly<Record<string, Damage>> = {
  "a write that has timed out is never maybeApplied": inBundle(
    "errorOf(call.carrier.hasSent?.() ?? call.wasSent)",
    "errorOf(false)",
  ),
  "the adapters drop TTLs": inBundle("ttlMs: Math.ceil(ttlMs)", "ttlMs: undefined"),
  "the adapters stop escaping keys": inBundle("name.replace(reserved, (character) => ESCAPES[character])", "name"),
  "a session's touch keeps the old cookie": inBundle("cookie: session.cookie", "cookie: stored.cookie"),
  "a refused putIf returns a negative version": inBundle("version: Math.abs(result)", "version: result"),
  "an error has another code": inBundle('super("NOT_INTEGER"', 'super("NOT_A_NUMBER"'),
  "an exact watch also reports longer keys": inBundle("this.isExact = Boolean(exact)", "this.isExact = false"),
  "a job ignores its offset": inBundle(/const \{ ttlMs, offsetMs = 0,/g, "const offsetMs = 0, { ttlMs,"),
  "a traced call has no key": inBundle('key: typeof key === "string" ? key : void 0', "key: void 0"),
  "the default timeout of openStore replaces a call's options": inBundle(
    /\.\.\.inheritedBy\(options\),\s*\.\.\.options,/g,
    "",
  ),
};
