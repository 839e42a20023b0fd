// The remedy in a NOT_PERMITTED error: a command that keeps the user's rights, and adds the narrowest prefix that helps.

import { JOBS, LOCKS, type Touched } from "../../kvraft/internal.js";
import { shell } from "../../runtime/index.js";
import { DEFAULT_USER, quote } from "../../transport/index.js";
import type { UserRecord } from "../protocol/admin.js";

/** A prefix that can be shown in a command. A comma would split it into two shorter ones, which grant more. */
const TYPABLE = /^[^,\p{C}\p{Zl}\p{Zp}]{1,100}$/u;

/** Returns the end of the message that denies `key` to a request, beginning with its punctuation. */
export function adviceFor(user: UserRecord, key: string, touched: Touched): string {
  if (key === "") return ", which stands for all keys; stay within the user's prefixes";
  // The caller of a lock or job has named no key, and needs all the keys under that name.
  const root = [LOCKS, JOBS].find((each) => key.startsWith(each) && key.lastIndexOf("/") >= each.length);
  const prefix = root === undefined ? key : key.slice(0, key.lastIndexOf("/") + 1);
  const flags = (["read", "write"] as const).flatMap((right) => {
    const isUsed = touched[right].some((each) => each.startsWith(prefix)) || (root !== undefined && right === "read");
    const isHeld = user[right].some((each) => prefix.startsWith(each));
    return isUsed && !isHeld ? [`--${right}`, TYPABLE.test(prefix) ? prefix : "PREFIX"] : [];
  });
  const remedy = grant(user.name, flags);
  // An observer of a lock needs no right to write.
  if (root === undefined || (root === LOCKS && touched.write.length === 0)) return `; ${remedy}`;
  const what = `${root === LOCKS ? "lock" : "job"} ${quote(prefix.slice(root.length, -1))}`;
  return `: the ${what} needs read and write access to ${quote(prefix)}; ${remedy}`;
}

/** Returns the remedy for a user that may write no key. */
export const adviceForLease = (name: string): string => grant(name, ["--write", "PREFIX"]);

function grant(name: string, flags: readonly string[]): string {
  if (name === DEFAULT_USER)
    return "all unnamed callers share that user, so give this program its own; see kvraft user --help";
  const words = name.startsWith("-") ? ["--grant", ...flags, "--", name] : [name, "--grant", ...flags];
  return `an operator can allow it: ${shell`kvraft user add ${words}`}`;
}
