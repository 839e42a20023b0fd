// The interfaces through which the etcd port's authentication (auth.ts) and permission checks (rights.ts) reach the
// node's users, secrets and audit log.

import type { X509Certificate } from "node:crypto";

import type { Touched } from "../kvraft/internal.js";
import type { Caller } from "../labrpc/internal.js";
import type { Keyring, User } from "../transport/index.js";

/** A user and the key prefixes that it may read and write. The record is immutable: a change replaces it. */
export interface AuthUser extends User {
  readonly name: string;
  readonly read: readonly string[];
  readonly write: readonly string[];
}

export interface AuthUsers {
  find(name: string): AuthUser | undefined;
  /** Whether a user of this name has been removed. It lets the log give the reason for a refusal. */
  isRemoved?(name: string): boolean;
  /** Returns false while `find` may be stale. */
  isCurrent(): boolean;
  /** The signing keys of the nodes' earlier secrets, in encrypted form. */
  readonly retiredKeys: readonly Uint8Array[];
}

/** The parts of a node that authentication and permissions need. */
export interface AuthHost {
  readonly clusterId: string;
  readonly keyring: Keyring;
  /** Whether callers must present a certificate. */
  readonly needsCertificate: boolean;
  /** Whether a caller with a certificate needs no token, even if the cluster has a secret. */
  readonly isCertificateEnough: boolean;
  /** Whether a certificate that the port has verified has a node's name. It then grants every right. */
  isNode(certificate: X509Certificate): boolean;
  /** Returns the reason why such a certificate, with these numeric names, is no node's after all, or null. */
  refusalOfNode?(ids: readonly string[]): string | null;
  /** The replicated users, or null if the cluster has no authentication. */
  readonly users: AuthUsers | null;
  /** Runs an operator command. @throws KvraftError (NOT_PERMITTED, BUSY) */
  operate<T>(caller: Caller, what: string, act: () => Promise<T>): Promise<T>;
  /** Writes to the audit log if the caller is an operator. */
  logLogin?(caller: Caller): void;
  /**
   * Writes to the audit log, at a limited rate. The line names the command that grants `lack` to the user `grantee`,
   * who is the caller by default. `lack` has the missing prefixes as text, or is "lease" if any prefix to write would
   * do.
   */
  logDenial(caller: Partial<Caller>, what: string, lack?: Touched | "lease", grantee?: string): void;
}
