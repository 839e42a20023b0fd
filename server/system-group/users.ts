// A cluster's users as replicated state: the commands that change them, their validation, and the state machine
// `UserStore`, which system-state.ts extends. A user has a role, the key prefixes that it may read and write, and a
// verifier: the public key with which nodes check its secret. After a change of secret, the `previous` one may stay
// valid for a while, which is called the overlap.
//
// The store also remembers the names of removed users (tombstones), and the nodes' retired keys
// (../node/users/rotation.ts).

import { decode, encode, formatTimeOfDay, InvariantError, isBytes, visibleJson } from "../../runtime/index.js";
import type { StateMachine } from "../../service/internal.js";
import { DEFAULT_USER, type User, type Users } from "../../transport/index.js";
import type { UserRecord } from "../protocol/admin.js";

/**
 * The fields that describe a user's secret. They change only together with the verifier. `nodesKey` is the
 * public key by which the user recognizes the nodes.
 */
type SecretDetails = Pick<UserRecord, "nodesKey" | "previous">;

const MAX_RETIRED_KEYS = 1000;
const MAX_RETIRED_KEY_BYTES = 4096;
const MAX_USERS = 10_000;
/** Beyond this number, the name that was removed first is forgotten. */
export const MAX_REMOVED = 10_000;
export const MAX_PREFIXES = 100;
export const MAX_PREFIX_LENGTH = 1024;
const VERIFIER_BYTES = 32;
export const USER_NAME = /^(?!\d+$)[\w.@-]{1,64}$/;

/** The kinds 3 to 6 belong to `SystemState`. */
const OpKind = { set: 1, remove: 2, retireKeys: 7, alignRemoved: 8 } as const;

/** A change to the users. This tuple is stored in the log, so its layout must not change. */
export type UserCommand =
  | readonly [
      kind: typeof OpKind.set,
      name: string,
      role: string,
      read: readonly string[],
      write: readonly string[],
      verifier: Uint8Array | null,
      details?: SecretDetails,
    ]
  | readonly [kind: typeof OpKind.remove, name: string, isRemembered?: true]
  | readonly [kind: typeof OpKind.retireKeys, record: Uint8Array]
  | readonly [kind: typeof OpKind.alignRemoved, remembered: readonly string[], forgotten: readonly string[]];
/** The positions of fields in a `UserCommand`. */
const UserCommandAt = {
  /** In `set` and `remove`. */
  name: 1,
  /** In `retireKeys`. */
  record: 1,
  /** In `remove`. */
  isRemembered: 2,
} as const;

/** The users, and the names of the removed ones in the order of their removal. */
export interface UserTable {
  readonly users: readonly UserRecord[];
  readonly removed: readonly string[];
}

/** The query for a `UserTable`. Any other query returns just the users. */
export const TABLE_QUERY = "table";
/** The usual query for just the users. */
export const LIST_QUERY = null;

export function setUser({ name, role, read, write, verifier, nodesKey, previous }: UserRecord): UserCommand {
  const command = [OpKind.set, name, role, read, write, verifier] as const;
  return nodesKey === undefined ? command : [...command, { nodesKey, ...(previous && { previous }) }];
}
export const removeUser = (name: string): UserCommand => [OpKind.remove, name];
/** Stores the sealed (encrypted) signing keys of an earlier secret of the nodes. */
export const retireKeys = (record: Uint8Array): UserCommand => [OpKind.retireKeys, record];

/**
 * Returns the command that makes a shard group's cluster remember the same removed users as this cluster, or null if it
 * does already. `own` has this cluster's removed names, and `theirs` has the other cluster's.
 */
export function alignRemoved(own: readonly string[], theirs: readonly string[]): UserCommand | null {
  const without = (names: readonly string[], others: ReadonlySet<string>): string[] =>
    names.filter((name) => !others.has(name));
  const toRemember = without(own, new Set(theirs));
  const toForget = without(theirs, new Set(own));
  return toRemember.length + toForget.length === 0 ? null : [OpKind.alignRemoved, toRemember, toForget];
}

/**
 * Returns a client's command as a node logs it. A removal then leaves the user's name behind (a tombstone). Only logs
 * from below cluster version 3 have removals that do not.
 */
export function asLogged(command: UserCommand): UserCommand {
  return command[0] === OpKind.remove ? [OpKind.remove, command[UserCommandAt.name], true] : command;
}

/** Whether two records give the same rights to the same secret. */
export function isSameUser(user: UserRecord, other: UserRecord | undefined): boolean {
  const encodeUser = ({ name, role, read, write, verifier }: UserRecord): Uint8Array =>
    encode([name, role, read, write, verifier]);
  return other !== undefined && Buffer.compare(encodeUser(user), encodeUser(other)) === 0;
}

export const isSameOverlap = (user: User | undefined, other: User | undefined): boolean =>
  user?.previous?.untilMs === other?.previous?.untilMs;

/**
 * Whether the default user may read or write every key, although it is not the only one of the cluster's `count` users.
 */
export function isDefaultOpen(count: number, user: Pick<UserRecord, "read" | "write"> | undefined): boolean {
  return count > 1 && user !== undefined && (user.read.includes("") || user.write.includes(""));
}

export const OPEN_DEFAULT_NOTICE =
  "user default may read or write every key, and so may each caller with the clients' secret or a certificate that names no user; " +
  'once each program has a user of its own, run "kvraft user remove default", or "kvraft user add default --read PREFIXES --write PREFIXES"';

/**
 * The initial default user, which lets every authenticated client read and write all keys until an operator changes it.
 */
const INITIAL_USER: UserRecord = { name: DEFAULT_USER, role: "client", verifier: null, read: [""], write: [""] };

/**
 * The replicated state machine that holds a cluster's users. A change takes effect on each node when that node applies
 * it. The store holds verifiers, never the secrets themselves. It keeps the names of removed users, whose certificates
 * would otherwise pass for those of the default user.
 */
export class UserStore implements StateMachine<UserCommand, boolean, typeof TABLE_QUERY | null>, Users {
  readonly #onChange: (name: string) => void;
  /**
   * Whether this replica has applied every change that it knows of. After a restart it has not, until the log is
   * replayed.
   */
  readonly isCurrent: () => boolean;
  /**
   * Whether `isCurrent` has held at any time since the node started. ../node/users/native-port.ts sets it, for logins.
   */
  hasBeenCurrent = false;
  /** The sealed signing keys of the nodes' earlier secrets. A change replaces the array. */
  retiredKeys: readonly Uint8Array[] = [];
  #users = new Map<string, UserRecord>([[DEFAULT_USER, INITIAL_USER]]);
  #removed = new Set<string>();

  /**
   * `onChange` is called with the name of each user that is added or removed, or whose secret, overlap or role changes.
   */
  constructor(onChange: (name: string) => void = () => {}, isCurrent: () => boolean = () => true) {
    this.#onChange = onChange;
    this.isCurrent = isCurrent;
  }

  find(name: string): UserRecord | undefined {
    return this.#users.get(name);
  }

  isRemoved(name: string): boolean {
    return this.#removed.has(name);
  }

  /** The names of the removed users, in the order of their removal. */
  get removed(): string[] {
    return [...this.#removed];
  }

  get isDefaultOpen(): boolean {
    return isDefaultOpen(this.#users.size, this.find(DEFAULT_USER));
  }

  /** Whether some user, or a caller that names none, may not read and write every key. */
  get isRestricted(): boolean {
    const hasAllKeys = ({ read, write }: UserRecord): boolean => read.includes("") && write.includes("");
    return !this.#users.has(DEFAULT_USER) || !this.list().every(hasAllKeys);
  }

  /** Takes all rights from the default user, unless it has been removed. Only a restore may call this. */
  closeDefault(): void {
    if (this.#users.has(DEFAULT_USER)) this.#users.set(DEFAULT_USER, { ...INITIAL_USER, read: [], write: [] });
  }

  list(): UserRecord[] {
    return [...this.#users.values()].toSorted((a, b) => (a.name < b.name ? -1 : 1));
  }

  /**
   * Adds, updates or removes a user. Returns false if the user to remove is unknown, or if there would be too many
   * users.
   */
  apply(command: UserCommand): boolean {
    if (command[0] === OpKind.retireKeys) return this.#retire(command[UserCommandAt.record]);
    if (command[0] === OpKind.alignRemoved) {
      const [, toRemember, toForget] = command;
      for (const name of toForget) this.#removed.delete(name);
      for (const name of toRemember) {
        const isNew = this.#remember(name);
        if (isNew) this.#onChange(name);
      }
      return true;
    }

    const name = command[UserCommandAt.name];
    const before = this.#users.get(name);
    if (command[0] === OpKind.remove) {
      if (before === undefined) return false;
      this.#users.delete(name);
      if (command[UserCommandAt.isRemembered]) this.#remember(name);
    } else if (command[0] === OpKind.set) {
      if (before === undefined && this.#users.size >= MAX_USERS) return false;
      const [, , role, read, write, verifier, details] = command;
      // A command without details keeps the user's present ones, unless it changes the secret.
      const keepsSecret = before !== undefined && isSameVerifier(before.verifier, verifier);
      const keptDetails = keepsSecret ? { nodesKey: before.nodesKey, previous: before.previous } : {};
      const { nodesKey, previous } = details ?? keptDetails;

      this.#removed.delete(name);
      this.#users.set(name, {
        name,
        role: role as UserRecord["role"],
        read,
        write,
        verifier: verifier && new Uint8Array(verifier),
        ...(nodesKey && { nodesKey: new Uint8Array(nodesKey) }),
        ...(previous && { previous: { verifier: new Uint8Array(previous.verifier), untilMs: previous.untilMs } }),
      });
    } else {
      throw new InvariantError(
        `unknown kind of user change: ${String(command[0])}; run the release that the other nodes run`,
      );
    }
    this.#notifyIfChanged(name, before);
    return true;
  }

  /** Returns whether the name is newly among the removed ones. */
  #remember(name: string): boolean {
    if (name === DEFAULT_USER || this.#users.has(name) || this.#removed.has(name)) return false;
    const [oldest = ""] = this.#removed;
    if (this.#removed.size >= MAX_REMOVED) this.#removed.delete(oldest);
    this.#removed.add(name);
    return true;
  }

  protected restoreRemoved(names: readonly string[]): void {
    const before = this.#removed;
    this.#removed = new Set(names);
    for (const name of names) if (!before.has(name)) this.#onChange(name);
  }

  #retire(record: Uint8Array): boolean {
    if (this.retiredKeys.some((each) => Buffer.compare(each, record) === 0)) return true;
    this.retiredKeys = [...this.retiredKeys, new Uint8Array(record)].slice(-MAX_RETIRED_KEYS);
    return true;
  }

  query(query: typeof TABLE_QUERY | null = null): UserTable | UserRecord[] {
    return query === TABLE_QUERY ? { users: this.list(), removed: this.removed } : this.list();
  }

  snapshot(): Uint8Array[] {
    return [encode(this.list())];
  }

  canonicalSnapshot(): Uint8Array[] {
    return [encode(this.list().map(setUser))];
  }

  restore(chunks: Iterable<Uint8Array>): void {
    const before = this.#users;
    const users = [...chunks].flatMap((chunk) => decode(chunk) as UserRecord[]);
    this.#users = new Map(users.map((user) => [user.name, user]));
    for (const name of new Set([...before.keys(), ...this.#users.keys()])) {
      this.#notifyIfChanged(name, before.get(name));
    }
  }

  #notifyIfChanged(name: string, before: UserRecord | undefined): void {
    const now = this.#users.get(name);
    const isSame =
      before?.role === now?.role && isSameVerifier(before?.verifier, now?.verifier) && isSameOverlap(before, now);
    if (!isSame) this.#onChange(name);
  }
}

function isSameVerifier(one: Uint8Array | null | undefined, other: Uint8Array | null | undefined): boolean {
  return one && other ? Buffer.compare(one, other) === 0 : !one && !other;
}

/** Describes a change to `users` for the audit log. */
export function describeChange(command: UserCommand, users: Pick<UserStore, "find">): string {
  if (command[0] === OpKind.retireKeys) return "store the signing keys of an earlier secret";
  if (command[0] === OpKind.remove) return `remove user "${command[UserCommandAt.name]}"`;
  if (command[0] === OpKind.alignRemoved) {
    const [, toRemember, toForget] = command;
    return `remember ${toRemember.length} removed users, and forget ${toForget.length}`;
  }

  const [, name, role, read, write, verifier, details] = command;
  const rights = `make "${name}" a user: ${role}, reads ${visibleJson(read)}, writes ${visibleJson(write)}`;
  return [rights, ...describeSecret(users.find(name), verifier, details)].join("; ");
}

/** Returns the phrases for the audit log that say what a `set` does to the user's secret, if anything. */
function describeSecret(
  before: UserRecord | undefined,
  verifier: Uint8Array | null,
  details?: SecretDetails,
): string[] {
  const untilMs = details?.previous?.untilMs;
  const overlap =
    untilMs === undefined ? "end its old secret" : `keep its old secret until ${formatTimeOfDay(untilMs)}`;

  // If the secret stays, only its overlap can have changed.
  if (isSameVerifier(before?.verifier, verifier)) {
    return details === undefined || before?.previous?.untilMs === untilMs ? [] : [overlap];
  }

  // Otherwise mention the new secret if there is one, and the fate of the old secret if there was one.
  return [...(verifier ? ["give it a new secret"] : []), ...(before?.verifier ? [overlap] : [])];
}

/** Explains why `UserStore.apply` returned false for a command. */
export function describeFailure([kind, given]: UserCommand): string {
  const name = String(given);
  if (kind === OpKind.remove) return `user "${name}" does not exist`;
  return `cannot add user "${name}": the limit of ${MAX_USERS} users is reached; remove one first`;
}

/** Validates a command before a node proposes it. */
export function isUserCommand(command: unknown): boolean {
  if (!Array.isArray(command)) return false;

  const [kind, ...fields] = command as unknown[];
  if (kind === OpKind.retireKeys) return fields.length === 1 && isSealedRecord(fields[0]);
  if (kind === OpKind.alignRemoved) return fields.length === 2 && fields.every(areNames);
  // A client never sends `isRemembered`. The node adds it after this check (`asLogged`).
  if (kind === OpKind.remove) return fields.length === 1 && isUserName(fields[0]);
  if (kind !== OpKind.set) return false;

  const [name, role, read, write, verifier, details] = fields;
  const isComplete = fields.length === 5 || (fields.length === 6 && areDetails(details));
  const isRole = role === "operator" || role === "client";
  const isVerifier = verifier === null || isPublicKey(verifier);
  return isComplete && isUserName(name) && isRole && [read, write].every(arePrefixes) && isVerifier;
}

const isUserName = (name: unknown): boolean => typeof name === "string" && USER_NAME.test(name);

const isPublicKey = (key: unknown): boolean => isBytes(key) && key.length === VERIFIER_BYTES;
const isSealedRecord = (record: unknown): boolean => isBytes(record) && record.length <= MAX_RETIRED_KEY_BYTES;

function areDetails(details: unknown): boolean {
  const { nodesKey, previous } = (details ?? {}) as SecretDetails;
  if (!isPublicKey(nodesKey)) return false;
  return previous === undefined || (isPublicKey(previous?.verifier) && Number.isSafeInteger(previous.untilMs));
}

function areNames(list: unknown): boolean {
  if (!Array.isArray(list) || list.length > MAX_REMOVED) return false;
  return list.every(isUserName);
}

function arePrefixes(list: unknown): boolean {
  if (!Array.isArray(list) || list.length > MAX_PREFIXES) return false;
  return list.every((prefix) => typeof prefix === "string" && prefix.length <= MAX_PREFIX_LENGTH);
}
