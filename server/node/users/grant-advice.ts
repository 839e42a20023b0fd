// Writes the remedy in a NOT_PERMITTED error and in the log's line about a denial (access.ts): a `kvraft user add
// --grant` command that keeps the user's rights, and adds only what the call needs.

import { JOBS, LOCKS, type Touched } from "../../../kvraft/internal.js";
import { flagWords, shell } from "../../../runtime/index.js";
import { DEFAULT_USER, quote } from "../../../transport/index.js";
import type { UserRecord } from "../../protocol/admin.js";

/** A prefix that can be shown in a command. A comma would split it into two shorter ones, which grant more. */
const TYPABLE = /^[^,\p{C}\p{Zl}\p{Zp}]{1,100}$/u;
/**
 * A prefix that can be shown in a command in the log. JSON doubles the backslash with which a shell escapes a quote, so
 * in a command that is copied from the raw line, the rest of such a key would be code. These characters need no escape.
 */
const LOGGABLE = /^[\p{L}\p{M}\p{N} _/.:=@+#~*|(){}[\]-]{1,100}$/u;
const RIGHTS = ["read", "write"] as const;
/** A command adds at most this many prefixes for each right, so that it stays readable. */
const MAX_ADVISED = 8;
/** Most keys are generated, so a grant of just one would let the next call fail again. */
const SHORTEN = "a grant is a prefix, so shorten it to cover similar keys";
const FILL_IN = "replace PREFIX with the start of the program's keys";

/** Returns the folder of all locks or of all jobs, if the key belongs to one of them. */
const rootOf = (key: string): string | undefined =>
  [LOCKS, JOBS].find((each) => key.startsWith(each) && key.lastIndexOf("/") >= each.length);
/**
 * Returns the prefix to grant for a key. A lock or job uses several keys in one folder, so it needs the whole folder.
 */
const prefixFor = (key: string): string => (rootOf(key) ? key.slice(0, key.lastIndexOf("/") + 1) : key);

/** Returns the flag that adds those of `keys` which the `held` prefixes do not cover, or no words if there are none. */
function flagFor(right: string, keys: readonly string[], held: readonly string[], showable: RegExp): string[] {
  const lacking = keys.filter((key) => !held.some((each) => key.startsWith(each))).map(prefixFor);
  const added: string[] = [];
  for (const prefix of [...new Set(lacking)].slice(0, MAX_ADVISED).toSorted()) {
    // The flag drops the blanks after a comma.
    const fits = showable.test(prefix) && (added.length === 0 || !/^\s/.test(prefix));
    if (fits && !added.some((each) => prefix.startsWith(each))) added.push(prefix);
  }
  return lacking.length === 0 ? [] : flagWords(`--${right}`, added.join(",") || "PREFIX");
}

/** Returns the flags that add what `user` lacks for a request. `showable` matches the prefixes that they may name. */
function flagsFor(user: UserRecord, touched: Touched, showable: RegExp): string[] {
  // A write to a wait queue belongs to a lock or job, which reads that queue too.
  const used = { read: [...touched.read, ...touched.write.filter(rootOf)], write: touched.write };
  return RIGHTS.flatMap((right) => {
    const lacksAllKeys = used[right].includes("") && !user[right].includes("");
    return lacksAllKeys ? [`--${right}-all`] : flagFor(right, used[right], user[right], showable);
  });
}

/** Returns the end of the message that denies `key` to a request, beginning with its punctuation. */
export function adviceFor(user: UserRecord, key: string, touched: Touched): string {
  if (key === "") return ", which stands for all keys; stay within the user's prefixes";
  const root = rootOf(key);
  const prefix = prefixFor(key);
  const remedy = grant(user.name, flagsFor(user, touched, TYPABLE));
  if (root === undefined && user.name !== DEFAULT_USER) return `; ${SHORTEN}; ${remedy}`;
  // An observer of a lock or job needs no right to write.
  if (root === undefined || touched.write.length === 0) return `; ${remedy}`;
  const what = `${root === LOCKS ? "lock" : "job"} ${quote(prefix.slice(root.length, -1))}`;
  return `: the ${what} needs read and write access to ${quote(prefix)}; ${remedy}`;
}

/** Returns the remedy for a user that may write no key. */
export const adviceForLease = (name: string): string => grant(name, ["--write", "PREFIX"]);

/** The missing permission: rights to these keys or prefixes, the right to write any key, or the operator role. */
export type Lack = Touched | "lease" | "operator";

/** Returns the remedy for the log, or undefined if the user has all that is needed. */
export function remedyInLog(user: UserRecord, lack: Lack): string | undefined {
  if (lack === "lease") return `${FILL_IN}; ${adviceForLease(user.name)}`;
  if (lack === "operator") return user.role === "operator" ? undefined : grant(user.name, ["--role", "operator"]);
  const flags = flagsFor(user, lack, LOGGABLE);
  if (flags.length === 0) return undefined;
  const remedy = grant(user.name, flags);
  if (user.name === DEFAULT_USER || flags.every((flag) => flag.endsWith("-all"))) return remedy;
  return `${flags.includes("PREFIX") ? FILL_IN : SHORTEN}; ${remedy}`;
}

function grant(name: string, flags: readonly string[]): string {
  if (name === DEFAULT_USER) {
    return "all unnamed callers share that user, so give this program its own; see kvraft user --help";
  }
  const words = name.startsWith("-") ? ["--grant", ...flags, "--", name] : [name, "--grant", ...flags];
  return `an operator can allow it: ${shell`kvraft user add ${words}`}`;
}
