// Prefix permissions on the etcd port. The node's own client may do everything, so the services check each request here first.
//
// The rules are those of the native port (server/users/access.ts and kvraft/server/lease-guard.ts). A user's prefixes are text, and keys
// are bytes, so the prefixes are converted to bytes.

import { fromByteString, toByteString, type ByteString } from "../kvraft/internal.js";
import type { Caller } from "../labrpc/internal.js";
import { isWellFormed, KvraftError } from "../runtime/index.js";
import type { AuthHost, AuthUser, AuthUsers } from "./auth-host.js";
import { etcdError, EtcdError, Status } from "./errors.js";
import type { Int64 } from "./messages.js";
import type { Replica } from "./replica.js";
import type { Call, Credentials, Rights } from "./rpc.js";

type Right = "read" | "write";

/** The keys that start with `start`, which are those before `end`. Both are "" for all keys. */
interface Prefix {
  readonly start: ByteString;
  readonly end: ByteString;
}

const MAX_SHOWN_BYTES = 100;
const encoded = new WeakMap<readonly string[], readonly Prefix[]>();

/** Returns a user's prefixes, shortest first, so that the first one that matches a key is the widest. */
function prefixesOf(user: AuthUser | undefined, right: Right): readonly Prefix[] {
  if (user === undefined) return [];
  let prefixes = encoded.get(user[right]);
  if (prefixes === undefined) {
    // A prefix with a lone surrogate has no bytes, and permits nothing.
    const starts = user[right].filter(isWellFormed).map(toByteString);
    prefixes = starts.sort((a, b) => a.length - b.length).map((start) => ({ start, end: endOf(start) }));
    encoded.set(user[right], prefixes);
  }
  return prefixes;
}

/** As in etcd, the last byte below 0xff is incremented. If there is none, the result has a character above every byte. */
function endOf(start: ByteString): ByteString {
  const stem = start.replace(/\xff+$/, "") || start;
  return stem && stem.slice(0, -1) + String.fromCharCode(stem.charCodeAt(stem.length - 1) + 1);
}

function prefixAround(prefixes: readonly Prefix[], key: ByteString): Prefix | undefined {
  for (const prefix of prefixes) if (key.startsWith(prefix.start)) return prefix;
  return undefined;
}

const shown = (key: ByteString): string => JSON.stringify(fromByteString(key.slice(0, MAX_SHOWN_BYTES)));

/** @throws EtcdError with a status after which clients retry, if the node's replica of the users may be stale. */
export function checkCurrent(users: AuthUsers): void {
  if (users.isCurrent()) return;
  const text = "this node has not caught up with the cluster's users, which takes a majority; try again";
  throw new EtcdError(Status.unavailable, `kvraft: ${text}`);
}

export class CallerRights implements Rights {
  readonly user: string;
  readonly #replica: Replica;
  readonly #host: AuthHost;
  /** The user's record at the start of the call, or null for the cluster's owner. */
  readonly #authenticated: AuthUser | null;
  readonly #address: string;

  constructor(replica: Replica, host: AuthHost, user: AuthUser | null, { address }: Credentials) {
    this.user = user?.name ?? "";
    this.#replica = replica;
    this.#host = host;
    this.#authenticated = user;
    this.#address = address;
  }

  check(right: Right, key: ByteString, rangeEnd: ByteString): void {
    if (this.#authenticated === null) return;
    const end = prefixAround(this.#prefixes(right), key)?.end;
    if (end !== undefined && (rangeEnd === "" || end === "" || (rangeEnd !== "\0" && rangeEnd <= end))) return;
    this.#deny(`${right} ${shown(key)}${rangeEnd === "" ? "" : ` to ${shown(rangeEnd)}`}`);
  }

  checkGrant(): void {
    if (this.#authenticated !== null && this.#prefixes("write").length === 0) this.#deny("open a lease");
  }

  checkLease(right: Right, id: Int64, _call: Call, attaching: readonly ByteString[] = []): Promise<void> | undefined {
    if (id === 0 || this.#host.users === null) return undefined;
    if (this.#hasAllKeys(right)) {
      // The owner rule only guards such a caller against a mistake, so a replica that knows the lease is recent enough.
      if (attaching.length === 0) return undefined;
      const lease = this.#replica.server.isReadable ? this.#replica.store.leaseOf(id) : undefined;
      if (lease !== undefined && this.#keyDeniedTo(lease.owner, attaching) === undefined) return undefined;
    }
    return this.#checkLease(right, id, attaching);
  }

  async #checkLease(right: Right, id: Int64, attaching: readonly ByteString[]): Promise<void> {
    const { server, store } = this.#replica;
    // The store is empty while a snapshot is restored, and a lease without keys would be open to any caller.
    do await this.#replica.linearize();
    while (!server.isReadable);
    const lease = store.leaseOf(id);
    if (lease === undefined) return;
    if (!this.#hasAllKeys(right)) {
      // Skip scan: the lease's keys are sorted, so one check covers all that lie under one of the caller's prefixes.
      const prefixes = this.#prefixes(right);
      for (let key = lease.keyFrom(""); key !== undefined;) {
        const prefix = prefixAround(prefixes, key) ?? this.#deny(`${right} ${shown(key)}, a key of lease ${id}`);
        key = lease.keyFrom(prefix.end);
      }
    }
    const key = this.#keyDeniedTo(lease.owner, attaching);
    if (key !== undefined) this.#deny(`attach ${shown(key)} to lease ${id}, whose owner may not write that key`);
  }

  async operate<T>(what: string, act: () => Promise<T>): Promise<T> {
    try {
      return await this.#host.operate(this.#caller, what, act);
    } catch (error) {
      if (!(error instanceof KvraftError)) throw error;
      if (error.code === "NOT_PERMITTED") throw etcdError("permissionDenied");
      throw error.code === "BUSY" ? new EtcdError(Status.unavailable, `kvraft: ${error.message}`) : error;
    }
  }

  get #caller(): Caller {
    return { role: this.#authenticated?.role ?? "operator", name: this.user, address: this.#address };
  }

  #hasAllKeys(right: Right): boolean {
    return this.#authenticated === null || this.#prefixes(right)[0]?.start === "";
  }

  /** Returns the user's current prefixes. A stream that was opened with a secret that has since been replaced has none. */
  #prefixes(right: Right): readonly Prefix[] {
    const now = this.#find(this.user);
    const then = this.#authenticated;
    const isSame = now === then || String(now?.verifier) === String(then?.verifier);
    return isSame ? prefixesOf(now, right) : [];
  }

  /** Returns a key that a lease's owner may not write. With that key attached, the owner could no longer renew the lease. */
  #keyDeniedTo(owner: string | undefined, keys: readonly ByteString[]): ByteString | undefined {
    if (owner === undefined || owner === "" || keys.length === 0) return undefined;
    const prefixes = prefixesOf(this.#find(owner), "write");
    return keys.find((key) => prefixAround(prefixes, key) === undefined);
  }

  #find(name: string): AuthUser | undefined {
    const users = this.#host.users as AuthUsers;
    checkCurrent(users);
    return users.find(name);
  }

  #deny(what: string): never {
    this.#host.logDenial(this.#caller, what);
    throw etcdError("permissionDenied");
  }
}
