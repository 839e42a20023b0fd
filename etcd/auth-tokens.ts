// Stateless tokens. A token is an HMAC, under a key derived from the node secret, of a user's name, role and verifier. So it is
// valid on every node and after a restart, until one of those changes or the user is removed. It does not expire.

import { createHmac, timingSafeEqual } from "node:crypto";

import type { Passwords } from "../transport/index.js";
import type { AuthUser } from "./auth-host.js";

/** A token starts with a letter that says which secret its holder has shown. */
export const TokenKind = { nodeSecret: "n", clientSecret: "c", userSecret: "u" } as const;
type UserKind = typeof TokenKind.clientSecret | typeof TokenKind.userSecret;

/** The kind and an HMAC in base64 come before the user's name. */
const NAME_OFFSET = 44;

/** Returns the name of the user that a token claims. */
export const nameInToken = (token: string): string => token.slice(NAME_OFFSET);

/** Compares in constant time. The length depends only on the name, which the caller has chosen. */
export function isToken(token: string, expected: Buffer): boolean {
  const bytes = Buffer.from(token);
  return bytes.length === expected.length && timingSafeEqual(bytes, expected);
}

export class Tokens {
  readonly ofOwner: Buffer;
  readonly #keys: Readonly<Record<UserKind, Buffer>>;
  /** The tokens of the current user records, so that a call costs no HMAC. */
  readonly #cache = { c: new WeakMap<AuthUser, Buffer>(), u: new WeakMap<AuthUser, Buffer>() };

  constructor(passwords: Passwords, clusterId: string) {
    const purpose = `the etcd tokens of cluster ${clusterId}`;
    this.#keys = { c: passwords.deriveKey(purpose, true), u: passwords.deriveKey(purpose) };
    this.ofOwner = sign(this.#keys.u, TokenKind.nodeSecret, { name: "", role: "operator", verifier: null });
  }

  of(kind: UserKind, user: AuthUser): Buffer {
    let token = this.#cache[kind].get(user);
    if (token === undefined) this.#cache[kind].set(user, (token = sign(this.#keys[kind], kind, user)));
    return token;
  }
}

function sign(key: Buffer, kind: string, { name, role, verifier }: Omit<AuthUser, "read" | "write">): Buffer {
  const hmac = createHmac("sha256", key).update(`${kind}\n${name}\n${role}\n`);
  return Buffer.from(`${kind}${hmac.update(verifier ?? "").digest("base64url")}${name}`);
}
