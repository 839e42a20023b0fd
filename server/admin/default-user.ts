// The checks with which `ClusterUsers` keeps an operator from leaving every key to the user "default" by accident. That
// user stands for each caller without a user of its own, and begins with the right to read and write all keys.

import { InvalidArgumentError } from "../../runtime/index.js";
import { DEFAULT_USER } from "../../transport/index.js";
import type { UserRecord } from "../protocol/admin.js";

type Rights = Pick<UserRecord, "read" | "write">;

/**
 * The prefixes of "default" once an operator has chosen to keep all its rights. They grant the same as the initial
 * `[""]`, and differ from it only to record the choice, in a form that every release stores.
 */
const KEPT: readonly string[] = ["", ""];

const isInitial = (prefixes: readonly string[]): boolean => prefixes.length === 1 && prefixes[0] === "";
const hasInitialRights = ({ read, write }: Rights): boolean => isInitial(read) && isInitial(write);

/** Whether "default" is the only user, and has the rights with which it began. */
export function isDefaultUndecided([first, second]: readonly UserRecord[]): boolean {
  return first?.name === DEFAULT_USER && second === undefined && hasInitialRights(first);
}

/** Returns the rights to store for "default" if an operator has chosen these. */
export function asChosen(rights: Rights): Rights {
  return hasInitialRights(rights) ? { read: KEPT, write: KEPT } : rights;
}

/** Returns a user's rights without the record of a choice. */
export function plainRights({ read, write }: Rights): Rights {
  return { read: [...new Set(read)], write: [...new Set(write)] };
}

export function undecidedError(name: string): InvalidArgumentError {
  return new InvalidArgumentError(
    `user ${name} is not added, because a certificate that names no user, even a misspelt one, counts as the user default, ` +
      'which may read and write every key; first choose its rights: run "kvraft user remove default" to refuse such certificates, ' +
      '"kvraft user add default --read PREFIXES --write PREFIXES" to limit them, ' +
      'or "kvraft user add default --all" to keep their rights while programs move to users of their own',
  );
}

/** @throws InvalidArgumentError if a change of "default" sets one right, and leaves the other for all keys. */
export function checkBothRights(change: Partial<Rights>, present: Rights | undefined): void {
  if ((change.read === undefined) === (change.write === undefined)) return;
  const omitted = change.read === undefined ? "read" : "write";
  if (present?.[omitted].includes("") !== true) return;
  throw new InvalidArgumentError(
    `user default is not changed, because it could still ${omitted} every key; ` +
      `set ${omitted} too: to no prefix (--${omitted}=), to some, or to all keys (--${omitted}-all)`,
  );
}
