import { decode, encode, InvariantError } from "../../runtime/index.js";
import type { StateMachine } from "../../service/internal.js";
import { DEFAULT_USER, type User, type Users } from "../../transport/index.js";

/** A user and its permissions. A prefix matches all keys that start with it, so "" matches every key. */
export interface UserRecord extends User {
  readonly name: string;
  readonly read: readonly string[];
  readonly write: readonly string[];
}

const MAX_USERS = 10_000;
const MAX_PREFIXES = 100;
const MAX_PREFIX_LENGTH = 1024;
const VERIFIER_BYTES = 32;
export const USER_NAME = /^(?!\d+$)[\w.@-]{1,64}$/;

const OpKind = { set: 1, remove: 2 } as const;

/** A change to the users. This tuple is stored in the log, so its layout must not change. */
export type UserCommand =
  | readonly [
      kind: typeof OpKind.set,
      name: string,
      role: string,
      read: readonly string[],
      write: readonly string[],
      verifier: Uint8Array | null,
    ]
  | readonly [kind: typeof OpKind.remove, name: string];
const UserCommandAt = { name: 1 } as const;

export const setUser = ({ name, role, read, write, verifier }: UserRecord): UserCommand => [
  OpKind.set,
  name,
  role,
  read,
  write,
  verifier,
];
export const removeUser = (name: string): UserCommand => [OpKind.remove, name];

/** Whether two records give the same rights to the same secret. */
export function isSameUser(user: UserRecord, other: UserRecord | undefined): boolean {
  return other !== undefined && Buffer.compare(encode(setUser(user)), encode(setUser(other))) === 0;
}

/** The initial default user, which lets every authenticated client read and write all keys until an operator changes it. */
const INITIAL_USER: UserRecord = { name: DEFAULT_USER, role: "client", verifier: null, read: [""], write: [""] };

/**
 * The replicated state machine that holds a cluster's users. A change takes effect on each node when that node applies it. The
 * store holds verifiers, never the secrets themselves.
 */
export class UserStore implements StateMachine<UserCommand, boolean, null>, Users {
  readonly #onChange: (name: string) => void;
  /** Whether this replica has applied every change that it knows of. After a restart it has not, until the log is replayed. */
  readonly isCurrent: () => boolean;
  #users = new Map<string, UserRecord>([[DEFAULT_USER, INITIAL_USER]]);

  /** `onChange` is called with the name of each user that is removed, or whose secret or role changes. */
  constructor(onChange: (name: string) => void = () => {}, isCurrent: () => boolean = () => true) {
    this.#onChange = onChange;
    this.isCurrent = isCurrent;
  }

  find(name: string): UserRecord | undefined {
    return this.#users.get(name);
  }

  list(): UserRecord[] {
    return [...this.#users.values()].toSorted((a, b) => (a.name < b.name ? -1 : 1));
  }

  /** Adds, updates or removes a user. Returns false if the user to remove is unknown, or if there would be too many users. */
  apply(command: UserCommand): boolean {
    const name = command[UserCommandAt.name];
    const before = this.#users.get(name);
    if (command[0] === OpKind.remove) {
      if (before === undefined) return false;
      this.#users.delete(name);
    } else if (command[0] === OpKind.set) {
      if (before === undefined && this.#users.size >= MAX_USERS) return false;
      const [, , role, read, write, verifier] = command;
      this.#users.set(name, {
        name,
        role: role as UserRecord["role"],
        read,
        write,
        verifier: verifier && new Uint8Array(verifier),
      });
    } else {
      throw new InvariantError(
        `unknown kind of user change: ${String(command[0])}; run the release that the other nodes run`,
      );
    }
    this.#notifyIfChanged(name, before);
    return true;
  }

  query(): unknown {
    return this.list();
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
    for (const [name, user] of before) this.#notifyIfChanged(name, user);
  }

  #notifyIfChanged(name: string, before: UserRecord | undefined): void {
    const now = this.#users.get(name);
    const isSame = before?.role === now?.role && String(before?.verifier) === String(now?.verifier);
    if (before !== undefined && !isSame) this.#onChange(name);
  }
}

/** Describes a change for the audit log. */
export function describeChange([kind, name, role, read, write]: UserCommand): string {
  if (kind === OpKind.remove) return `remove user "${name}"`;
  return `make "${name}" a user: ${role}, reads ${JSON.stringify(read)}, writes ${JSON.stringify(write)}`;
}

/** Explains why `UserStore.apply` returned false for a command. */
export function describeFailure([kind, name]: UserCommand): string {
  if (kind === OpKind.remove) return `user "${name}" does not exist`;
  return `cannot add user "${name}": the limit of ${MAX_USERS} users is reached; remove one first`;
}

/** Validates a command before a node proposes it. */
export function isUserCommand(command: unknown): boolean {
  if (!Array.isArray(command)) return false;
  const [kind, name, role, read, write, verifier] = command as unknown[];
  if (typeof name !== "string" || !USER_NAME.test(name)) return false;
  if (kind === OpKind.remove) return command.length === 2;
  const isVerifier = verifier === null || (verifier instanceof Uint8Array && verifier.length === VERIFIER_BYTES);
  const isRole = role === "operator" || role === "client";
  return kind === OpKind.set && command.length === 6 && isRole && [read, write].every(arePrefixes) && isVerifier;
}

function arePrefixes(list: unknown): boolean {
  if (!Array.isArray(list) || list.length > MAX_PREFIXES) return false;
  return list.every((prefix) => typeof prefix === "string" && prefix.length <= MAX_PREFIX_LENGTH);
}
