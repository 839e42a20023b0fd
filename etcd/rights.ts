// Prefix permissions on the etcd port. The node's own client may do everything, so the services check each request here
// first.
//
// The rules are those of the native port (server/node/users/access.ts and kvraft/server/lease-guard.ts). A user's
// prefixes are text, and keys are bytes, so the prefixes are converted to bytes.

import { fromByteString, toByteString, type ByteString, type Touched } from "../kvraft/internal.js";
import type { Caller } from "../labrpc/internal.js";
import { isWellFormed, KvraftError, timeOfDay } from "../runtime/index.js";
import { clientOf, verifiersOf, type Secret } from "../transport/index.js";
import type { AuthHost, AuthUser, AuthUsers } from "./auth-host.js";
import type { Confirmation } from "./confirmation.js";
import { etcdError, EtcdError, Status } from "./errors.js";
import type { Int64 } from "./messages.js";
import type { Replica } from "./replica.js";
import type { Call, Credentials, Rights, UserLogin } from "./rpc.js";

type Right = "read" | "write";

/** The keys that start with `start`, which are those before `end`. Both are "" for all keys. */
interface Prefix {
  readonly start: ByteString;
  readonly end: ByteString;
}

const MAX_SHOWN_BYTES = 100;
/** For each user's list of prefixes as text, the same prefixes as bytes. */
const prefixCache = new WeakMap<readonly string[], readonly Prefix[]>();

/** Returns a user's prefixes, shortest first, so that the first one that matches a key is the widest. */
function prefixesOf(user: AuthUser | undefined, right: Right): readonly Prefix[] {
  if (user === undefined) return [];
  let prefixes = prefixCache.get(user[right]);
  if (prefixes === undefined) {
    // A prefix with a lone surrogate has no bytes, and permits nothing.
    const starts = user[right].filter(isWellFormed).map(toByteString);
    prefixes = starts.sort((a, b) => a.length - b.length).map((start) => ({ start, end: endOf(start) }));
    prefixCache.set(user[right], prefixes);
  }
  return prefixes;
}

/**
 * Returns the exclusive end of the range of keys that start with `start`. As in etcd, the last byte below 0xff is
 * incremented. If there is none, the result has a character above every byte.
 */
export function endOf(start: ByteString): ByteString {
  // The empty prefix has the end "", which means "no end".
  if (start === "") return "";
  // Drop the trailing 0xff bytes, unless there is nothing else.
  const stem = start.replace(/\xff+$/, "") || start;
  const lastByte = stem.charCodeAt(stem.length - 1);
  return stem.slice(0, -1) + String.fromCharCode(lastByte + 1);
}

function prefixAround(prefixes: readonly Prefix[], key: ByteString): Prefix | undefined {
  for (const prefix of prefixes) if (key.startsWith(prefix.start)) return prefix;
  return undefined;
}

/** Returns the prefix that a user needs for a range: the start of `key`, up to where it differs from `rangeEnd`. */
function prefixCovering(key: ByteString, rangeEnd: ByteString): ByteString {
  if (rangeEnd === "") return key;
  if (rangeEnd === "\0") return "";
  let shared = 0;
  while (shared < key.length && key[shared] === rangeEnd[shared]) shared++;
  // The range of a prefix, such as "a/" to "a0", ends just after the first byte that differs.
  const longer = key.slice(0, shared + 1);
  return rangeEnd <= endOf(longer) ? longer : key.slice(0, shared);
}

const lackOf = (right: Right, prefix: ByteString): Touched => ({
  read: [],
  write: [],
  [right]: [fromByteString(prefix)],
});

const shown = (key: ByteString): string => JSON.stringify(fromByteString(key.slice(0, MAX_SHOWN_BYTES)));

/** An authenticated caller and its credential. A stream loses its rights when the credential is revoked. */
export interface Identity {
  /** The user's record at the start of the call, or null for a caller with every right (see auth.ts). */
  readonly user: AuthUser | null;
  /** The secret of the nodes from which the caller's token derives. */
  readonly secret?: Secret;
  /** The verifier of the secret with which the user has signed its token. */
  readonly verifier?: Uint8Array;
  /** The names in the certificate that has decided the user. */
  readonly names?: readonly string[];
}

/**
 * The parts of a node that all callers' rights share. `confirmation` tells whether the node's copy of the users is
 * known to be current. A cluster without users has none.
 */
export interface RightsHost {
  readonly replica: Replica;
  readonly host: AuthHost;
  readonly confirmation: Confirmation | undefined;
}

export class CallerRights implements Rights {
  readonly user: string;
  /** Lets the services check the login again later. It is undefined for a caller with every right. */
  readonly login: UserLogin | undefined;
  readonly #replica: Replica;
  readonly #host: AuthHost;
  readonly #confirmation: Confirmation | undefined;
  readonly #identity: Identity;
  readonly #address: string;

  constructor({ replica, host, confirmation }: RightsHost, identity: Identity, { address, token }: Credentials) {
    const { user } = identity;
    if (user !== null && confirmation !== undefined) {
      this.login = {
        confirmation,
        check: () => {
          if (this.#record !== undefined) return;
          host.logDenial(this.#caller, "call the etcd port: the user or its credential has ended");
          // After an invalid token, etcd's clients log in again.
          throw etcdError(token === undefined ? "permissionDenied" : "invalidAuthToken");
        },
        mayRead: (key, rangeEnd) => this.#permits("read", key, rangeEnd),
      };
    }
    this.#identity = identity;
    this.user = user?.name ?? "";
    this.#replica = replica;
    this.#host = host;
    this.#confirmation = confirmation;
    this.#address = address;
  }

  check(right: Right, key: ByteString, rangeEnd: ByteString): void {
    this.#checkSecret();
    if (this.#identity.user === null || this.#permits(right, key, rangeEnd)) return;
    const what = `${right} ${shown(key)}${rangeEnd === "" ? "" : ` to ${shown(rangeEnd)}`}`;
    this.#deny(what, lackOf(right, prefixCovering(key, rangeEnd)));
  }

  /** In etcd's notation, a `rangeEnd` of "" means the single key, and "\0" means all keys from `key` on. */
  #permits(right: Right, key: ByteString, rangeEnd: ByteString): boolean {
    const end = prefixAround(this.#prefixes(right), key)?.end;
    // A permitted prefix must contain `key`. That suffices for a single key, or if the prefix has no end ("").
    // Otherwise the range must have an end, which must not lie beyond the prefix's end.
    return end !== undefined && (rangeEnd === "" || end === "" || (rangeEnd !== "\0" && rangeEnd <= end));
  }

  checkGrant(): void {
    this.#checkSecret();
    if (this.#identity.user !== null && this.#prefixes("write").length === 0) this.#deny("open a lease", "lease");
  }

  /**
   * Checks that the caller has `right` on every key of a lease, and that the lease's owner may write the keys that are
   * about to be attached to it (`attaching`).
   */
  checkLease(right: Right, id: Int64, call: Call, attaching: readonly ByteString[] = []): Promise<void> | undefined {
    if (id === 0 || this.#host.users === null) return undefined;
    this.#checkSecret();
    if (this.#hasAllKeys(right)) {
      // Attaching a key that the lease's owner may not write would keep the owner from renewing the lease. This caller
      // could revoke the lease anyway, so a check against a stale replica is enough, and saves the read barrier.
      if (attaching.length === 0) return undefined;
      const lease = this.#replica.server.access.isReadable ? this.#replica.store.leaseOf(id) : undefined;
      if (lease !== undefined && this.#keyDeniedTo(lease.owner, attaching) === undefined) return undefined;
    }
    return this.#checkLeaseAfterBarrier(right, id, attaching, call);
  }

  async #checkLeaseAfterBarrier(right: Right, id: Int64, attaching: readonly ByteString[], call: Call): Promise<void> {
    await this.#replica.linearize();
    await this.#checkLeaseWhenReadable(right, id, attaching, call);
  }

  /** The store is empty while a snapshot is restored, and a lease without keys would be open to any caller. */
  #checkLeaseWhenReadable(right: Right, id: Int64, attaching: readonly ByteString[], call: Call): Promise<void> | void {
    return this.#replica.whenReadable<void>(() => {
      if (this.#needsUsers(id, attaching) && this.#confirmation?.isConfirmed() === false) {
        const waiting = this.#confirmation.wait(call.signal);
        return waiting.then(() => this.#checkLeaseWhenReadable(right, id, attaching, call));
      }
      return this.#checkLeaseNow(right, id, attaching);
    });
  }

  #checkLeaseNow(right: Right, id: Int64, attaching: readonly ByteString[]): void {
    if (this.#identity.user !== null && this.#record === undefined) this.#deny(`use lease ${id}`);
    const lease = this.#replica.store.leaseOf(id);
    if (lease === undefined) return;
    if (!this.#hasAllKeys(right)) {
      // Skip scan: the lease's keys are sorted, so one check covers all that lie under one of the caller's prefixes.
      const prefixes = this.#prefixes(right);
      let key = lease.keyFrom("");
      while (key !== undefined) {
        const prefix = prefixAround(prefixes, key);
        if (prefix === undefined) this.#deny(`${right} ${shown(key)}, a key of lease ${id}`, lackOf(right, key));
        key = lease.keyFrom(prefix.end);
      }
    }

    const denied = this.#keyDeniedTo(lease.owner, attaching);
    if (denied === undefined) return;
    const what = `attach ${shown(denied)} to lease ${id}, whose owner may not write that key`;
    this.#deny(what, lackOf("write", denied), lease.owner);
  }

  /**
   * Whether a lease check must wait until the node's copy of the users is confirmed to be current. A user's check
   * always must. A caller with every right waits only if the present copy would make the check fail.
   */
  #needsUsers(id: Int64, attaching: readonly ByteString[]): boolean {
    if (this.#identity.user !== null) return true;
    return this.#keyDeniedTo(this.#replica.store.leases.get(id)?.owner, attaching) !== undefined;
  }

  // ---- operators' commands ------------------------------------------------------------------------------------------

  /**
   * Runs a command that needs the operator role, such as a leadership transfer, and converts a refusal to etcd's error.
   */
  async operate<T>(what: string, act: () => Promise<T>): Promise<T> {
    try {
      return await this.#host.operate(this.#caller, what, act);
    } catch (error) {
      if (!(error instanceof KvraftError)) throw error;
      if (error.code === "NOT_PERMITTED") throw etcdError("permissionDenied");
      throw error.code === "BUSY" ? new EtcdError(Status.unavailable, `kvraft: ${error.message}`) : error;
    }
  }

  // ---- helpers of all checks ----------------------------------------------------------------------------------------

  get #caller(): Caller {
    return { role: this.#identity.user?.role ?? "operator", name: this.user, address: this.#address };
  }

  /**
   * @throws EtcdError, after which clients log in again, if the token derives from a secret that the nodes have
   * dropped.
   */
  #checkSecret(): void {
    const { secret } = this.#identity;
    if (secret !== undefined && !this.#host.keyring.accepts(secret)) throw etcdError("invalidAuthToken");
  }

  #hasAllKeys(right: Right): boolean {
    return this.#identity.user === null || this.#prefixes(right)[0]?.start === "";
  }

  #prefixes(right: Right): readonly Prefix[] {
    return prefixesOf(this.#record, right);
  }

  /** The user's present record, or undefined if the login's secret or certificate no longer stands for that user. */
  get #record(): AuthUser | undefined {
    const users = this.#host.users as AuthUsers;
    const { names } = this.#identity;
    // If a certificate has decided the user, it must still name the same user.
    if (names !== undefined) {
      const client = clientOf(users, names);
      const isRefused = typeof client === "string";
      if (isRefused || client.name !== this.user) return undefined;
    }

    const record = users.find(this.user);
    return record !== undefined && this.#hasSecretOf(record) ? record : undefined;
  }

  /** Whether the secret with which the caller has logged in is still valid in the user's present record. */
  #hasSecretOf(record: AuthUser): boolean {
    // A verifier is the public key of a user's secret. A signed token has its own, and any other login goes by the one
    // that the user had at the start of the call.
    const loginVerifier = this.#identity.verifier ?? this.#identity.user?.verifier ?? null;
    if (loginVerifier === record.verifier) return true;
    // The user had no secret then, and has one now.
    if (loginVerifier === null) return false;

    // After a change of the secret, the previous one may stay valid for a while.
    return verifiersOf(record, timeOfDay(this.#replica.runtime)).some(
      (each) => Buffer.compare(each, loginVerifier) === 0,
    );
  }

  /**
   * Returns a key that a lease's owner may not write. With that key attached, the owner could no longer renew the
   * lease.
   */
  #keyDeniedTo(owner: string | undefined, keys: readonly ByteString[]): ByteString | undefined {
    if (owner === undefined || owner === "" || keys.length === 0) return undefined;
    const prefixes = prefixesOf(this.#host.users?.find(owner), "write");
    return keys.find((key) => prefixAround(prefixes, key) === undefined);
  }

  #deny(what: string, lack?: Touched | "lease", grantee?: string): never {
    // No grant helps a caller whose credential has ended.
    const hasEnded = this.#identity.user !== null && this.#record === undefined;
    this.#host.logDenial(this.#caller, what, hasEnded ? undefined : lack, grantee);
    throw etcdError("permissionDenied");
  }
}
